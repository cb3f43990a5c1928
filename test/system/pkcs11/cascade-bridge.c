/*
 * Makes the PKCS#11 calls of cascade-hsm-bridge (commit d69847b) and of its binding, rust-cryptoki 0.12.0.
 * usage: cascade-bridge MODULE TOKEN PIN
 * Each line on stdin stands for a KMIP request, and runs in a thread of its own on one session of the pool:
 *   SESSION create ID rsa|ec PUBLIC_LABEL PRIVATE_LABEL     SESSION rename ID pub|priv LABEL
 *   SESSION get ID pub     SESSION activate ID priv         SESSION sign ID rsa|ec HEX
 * The answer is a line "SESSION RESULT". Whatever would fail the request ends the program.
 */
#include <dlfcn.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <p11-kit/pkcs11.h>

#define REQUIRE(condition) ((condition) ? (void)0 : fail(#condition, 0))
#define CALL(call) require_ok(p11->call, #call)
#define FIELD(type, value) ((CK_ATTRIBUTE){type, &(value), sizeof(value)})
#define TEXT(type, text) ((CK_ATTRIBUTE){type, text, strlen(text)})

enum { ID_SIZE = 20, SESSIONS = 4, CACHED = 16, BYTES_MAX = 512 };

static CK_FUNCTION_LIST *p11;
static CK_SLOT_ID slot;
static char *pin;
static CK_BBOOL yes = CK_TRUE, no = CK_FALSE;
static CK_OBJECT_CLASS public_class = CKO_PUBLIC_KEY, private_class = CKO_PRIVATE_KEY;

/* Each session remembers the handles that it has found, and never looks them up again. */
static struct pooled {
  CK_SESSION_HANDLE session;
  size_t count;
  struct {
    CK_BYTE id[ID_SIZE];
    CK_OBJECT_CLASS class;
    CK_OBJECT_HANDLE handle;
  } cache[CACHED];
} pool[SESSIONS];

static void fail(const char *what, CK_RV result)
{
  fprintf(stderr, "%s: 0x%lx\n", what, result);
  _Exit(1);
}

static void require_ok(CK_RV result, const char *call)
{
  if (result != CKR_OK) fail(call, result);
}

static CK_ULONG from_hex(const char *hex, CK_BYTE *bytes)
{
  size_t size = strlen(hex) / 2;
  for (size_t i = 0; i < size; i++) REQUIRE(sscanf(hex + 2 * i, "%2hhx", &bytes[i]) == 1);
  return size;
}

static void print_hex(FILE *out, const CK_BYTE *bytes, CK_ULONG size)
{
  fputc(' ', out);
  for (CK_ULONG i = 0; i < size; i++) fprintf(out, "%02x", bytes[i]);
}

/* Start-up, and the Query request of `cascade hsm add`. */
static void discover(const char *path, const char *label)
{
  struct interface {
    char *name;
    CK_FUNCTION_LIST *functions;
    CK_FLAGS flags;
  } *found;
  void *module = dlopen(path, RTLD_LAZY | RTLD_LOCAL);
  REQUIRE(module != NULL);
  CK_RV (*get_interface)(char *, CK_VERSION *, struct interface **, CK_FLAGS) = dlsym(module, "C_GetInterface");
  require_ok(get_interface(NULL, NULL, &found, 0), "C_GetInterface");
  REQUIRE(found->functions->version.major < 3);
  require_ok(((CK_C_GetFunctionList)dlsym(module, "C_GetFunctionList"))(&p11), "C_GetFunctionList");
  CALL(C_Initialize(&(CK_C_INITIALIZE_ARGS){.flags = CKF_OS_LOCKING_OK}));
  CALL(C_GetInfo(&(CK_INFO){0}));

  CK_SLOT_ID slots[8];
  CK_ULONG count, at = 0;
  CK_TOKEN_INFO token;
  char padded[sizeof token.label + 1];
  snprintf(padded, sizeof padded, "%-32s", label);
  CALL(C_GetSlotList(CK_TRUE, NULL, &count));
  REQUIRE(count <= 8);
  CALL(C_GetSlotList(CK_TRUE, slots, &count));
  for (CK_ULONG i = 0; i < count; i++) {
    CALL(C_GetTokenInfo(slots[i], &token));
    REQUIRE(token.flags & CKF_TOKEN_INITIALIZED);
  }
  do {
    REQUIRE(at < count);
    slot = slots[at++];
    CALL(C_GetTokenInfo(slot, &token));
  } while (memcmp(token.label, padded, sizeof token.label) != 0);
  /* The pool's size is at most this limit. The binding parses the time only if the token has a clock. */
  CALL(C_GetTokenInfo(slot, &token));
  REQUIRE(token.ulMaxRwSessionCount == CK_EFFECTIVELY_INFINITE && !(token.flags & CKF_CLOCK_ON_TOKEN));
  CALL(C_OpenSession(slot, CKF_SERIAL_SESSION | CKF_RW_SESSION, NULL, NULL, &pool[0].session));
  CALL(C_GetTokenInfo(slot, &token));
  CALL(C_GetSlotInfo(slot, &(CK_SLOT_INFO){0}));
}

/* One call tests the session, and a second one reads its state. No lock keeps two threads from logging in. */
static void check_out(struct pooled *one)
{
  CK_SESSION_INFO info;
  if (one->session == 0) CALL(C_OpenSession(slot, CKF_SERIAL_SESSION | CKF_RW_SESSION, NULL, NULL, &one->session));
  CALL(C_GetSessionInfo(one->session, &info));
  CALL(C_GetSessionInfo(one->session, &info));
  if (info.state == CKS_RW_USER_FUNCTIONS) return;
  /* With any token, another thread's login can end between the two calls. The bridge then fails the request. */
  CK_RV result = p11->C_Login(one->session, CKU_USER, (CK_BYTE *)pin, strlen(pin));
  REQUIRE(result == CKR_OK || result == CKR_USER_ALREADY_LOGGED_IN);
}

static CK_ULONG find(CK_SESSION_HANDLE session, CK_ATTRIBUTE *template, CK_ULONG size, CK_OBJECT_HANDLE *first)
{
  CK_OBJECT_HANDLE handles[10] = {0};
  CK_ULONG count;
  CALL(C_FindObjectsInit(session, template, size));
  CALL(C_FindObjects(session, handles, 10, &count));
  CALL(C_FindObjectsFinal(session));
  *first = handles[0];
  return count;
}

static CK_OBJECT_HANDLE handle_of(struct pooled *one, CK_BYTE *id, CK_OBJECT_CLASS class)
{
  for (size_t i = 0; i < one->count; i++) {
    if (one->cache[i].class == class && memcmp(one->cache[i].id, id, ID_SIZE) == 0) return one->cache[i].handle;
  }
  CK_ATTRIBUTE template[] = {{CKA_ID, id, ID_SIZE}, FIELD(CKA_CLASS, class)};
  REQUIRE(one->count < CACHED);
  REQUIRE(find(one->session, template, 2, &one->cache[one->count].handle) == 1);
  memcpy(one->cache[one->count].id, id, ID_SIZE);
  one->cache[one->count].class = class;
  return one->cache[one->count++].handle;
}

static void create(CK_SESSION_HANDLE session, CK_BYTE *id, bool is_rsa, char *public_label, char *private_label)
{
  CK_BYTE exponent[] = {1, 0, 1}, p256[] = {6, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7};
  CK_KEY_TYPE type = is_rsa ? CKK_RSA : CKK_EC;
  CK_ULONG bits = 2048;
  CK_MECHANISM mechanism = {is_rsa ? CKM_RSA_PKCS_KEY_PAIR_GEN : CKM_EC_KEY_PAIR_GEN, NULL, 0};
  CK_ATTRIBUTE named = {CKA_ID, id, ID_SIZE};
  CK_ATTRIBUTE public[] = {
    FIELD(CKA_CLASS, public_class), named, FIELD(CKA_VERIFY, yes), FIELD(CKA_ENCRYPT, no), FIELD(CKA_WRAP, no),
    FIELD(CKA_TOKEN, yes), is_rsa ? FIELD(CKA_PUBLIC_EXPONENT, exponent) : FIELD(CKA_EC_PARAMS, p256),
    FIELD(CKA_KEY_TYPE, type), TEXT(CKA_LABEL, public_label), FIELD(CKA_MODULUS_BITS, bits)};
  CK_ATTRIBUTE private[] = {
    FIELD(CKA_CLASS, private_class), named, FIELD(CKA_SIGN, yes), FIELD(CKA_DECRYPT, no), FIELD(CKA_TOKEN, yes),
    FIELD(CKA_PRIVATE, yes), FIELD(CKA_SENSITIVE, yes), FIELD(CKA_KEY_TYPE, type), TEXT(CKA_LABEL, private_label)};
  CK_OBJECT_HANDLE unused[2];
  REQUIRE(find(session, &named, 1, unused) == 0);
  CALL(C_GenerateKeyPair(session, &mechanism, public, is_rsa ? 10 : 9, private, 9, &unused[0], &unused[1]));
}

/* One query asks for the attributes of both key types. Prints the modulus and the exponent, or the point. */
static void get(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE key, CK_ULONG count, FILE *out)
{
  CK_ULONG class, bits = 0, type, mechanism, wanted = 0;
  CK_ATTRIBUTE first[] = {FIELD(CKA_CLASS, class), {CKA_MODULUS, NULL, 0}, FIELD(CKA_MODULUS_BITS, bits),
                          {CKA_PUBLIC_EXPONENT, NULL, 0}, FIELD(CKA_KEY_TYPE, type), {CKA_EC_POINT, NULL, 0},
                          FIELD(CKA_KEY_GEN_MECHANISM, mechanism)};
  CK_ATTRIBUTE second[3];
  CK_BYTE values[3][BYTES_MAX];
  REQUIRE(p11->C_GetAttributeValue(session, key, first, count) == CKR_ATTRIBUTE_TYPE_INVALID);
  for (CK_ULONG i = 0; i < count; i++) {
    if (first[i].pValue != NULL || first[i].ulValueLen == CK_UNAVAILABLE_INFORMATION) continue;
    REQUIRE(first[i].ulValueLen <= BYTES_MAX);
    second[wanted] = (CK_ATTRIBUTE){first[i].type, values[wanted], first[i].ulValueLen};
    wanted++;
  }
  CALL(C_GetAttributeValue(session, key, second, wanted));
  /* The binding does not know an imported key's mechanism, and the bridge then asks again without it. */
  if (count == 7 && mechanism == CK_UNAVAILABLE_INFORMATION) {
    get(session, key, 6, out);
    return;
  }
  REQUIRE(class == CKO_PUBLIC_KEY && (type == CKK_EC || (type == CKK_RSA && bits == 8 * second[0].ulValueLen)));
  REQUIRE(count == 6 || mechanism == (type == CKK_RSA ? CKM_RSA_PKCS_KEY_PAIR_GEN : CKM_EC_KEY_PAIR_GEN));
  for (CK_ULONG i = 0; i < wanted; i++) print_hex(out, values[i], second[i].ulValueLen);
}

static void sign(CK_SESSION_HANDLE session, CK_OBJECT_HANDLE key, bool is_rsa, const char *hex, FILE *out)
{
  CK_BYTE data[BYTES_MAX], signature[BYTES_MAX];
  CK_ULONG data_size = from_hex(hex, data), size = 0;
  CALL(C_SignInit(session, &(CK_MECHANISM){.mechanism = is_rsa ? CKM_RSA_PKCS : CKM_ECDSA}, key));
  CALL(C_Sign(session, data, data_size, NULL, &size));
  REQUIRE(size <= sizeof signature);
  CALL(C_Sign(session, data, data_size, signature, &size));
  print_hex(out, signature, size);
}

static void *serve(void *line)
{
  unsigned number;
  char request[16], hex[2 * ID_SIZE + 1], kind[8], first[256] = "", second[256] = "", *result;
  REQUIRE(sscanf(line, "%u %15s %40s %7s %255s %255s", &number, request, hex, kind, first, second) >= 4);
  REQUIRE(number < SESSIONS);
  struct pooled *one = &pool[number];
  CK_BYTE id[ID_SIZE];
  from_hex(hex, id);
  size_t size;
  FILE *out = open_memstream(&result, &size);
  bool is_rsa = strcmp(kind, "rsa") == 0;
  check_out(one);
  if (strcmp(request, "create") == 0) create(one->session, id, is_rsa, first, second);
  else {
    CK_OBJECT_HANDLE key = handle_of(one, id, strcmp(kind, "pub") == 0 ? CKO_PUBLIC_KEY : CKO_PRIVATE_KEY);
    CK_ATTRIBUTE label = TEXT(CKA_LABEL, first);
    if (strcmp(request, "get") == 0) get(one->session, key, 7, out);
    else if (strcmp(request, "rename") == 0) CALL(C_SetAttributeValue(one->session, key, &label, 1));
    else if (strcmp(request, "sign") == 0) sign(one->session, key, is_rsa, first, out);
    else REQUIRE(strcmp(request, "activate") == 0);
  }
  fclose(out);
  printf("%u%s\n", number, result);
  free(result);
  free(line);
  return NULL;
}

/* Like the bridge, this ends without C_Logout and C_Finalize. */
int main(int count, char **arguments)
{
  REQUIRE(count == 4);
  pin = arguments[3];
  setlinebuf(stdout);
  discover(arguments[1], arguments[2]);
  for (char line[1024]; fgets(line, sizeof line, stdin) != NULL;) {
    pthread_t thread;
    REQUIRE(pthread_create(&thread, NULL, serve, strdup(line)) == 0);
    pthread_detach(thread);
  }
  return 0;
}

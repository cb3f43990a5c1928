/* The templates of a new key pair, generated or imported: which attributes the token honours, tolerates and refuses. */
#pragma once

#include "curve.h"
#include "template.h"

enum { KEY_NAME_MAX = 255, ALLOWED_MAX = 256, NOT_KEPT_MAX = 8 };

struct key_names {
  const CK_ATTRIBUTE *label;
  const CK_ATTRIBUTE *id;
};

/* What the templates request. The pointers refer to the application's memory. */
struct key_template {
  bool is_imported;
  CK_KEY_TYPE type; /* by the mechanism or CKA_KEY_TYPE */
  enum curve curve; /* by CKA_EC_PARAMS; CURVE_NONE for RSA */
  bool has_params;
  CK_ULONG bits;
  bool in_session;
  bool is_undestroyable;
  enum { UNSPECIFIED, NO, YES } signs, decrypts;
  const CK_ATTRIBUTE *allowed; /* CKA_ALLOWED_MECHANISMS, or NULL */
  struct key_names names, public_names;
  /* Harmless attributes that the key will not have as requested. */
  CK_ATTRIBUTE_TYPE not_kept[NOT_KEPT_MAX];
  size_t not_kept_count;
};

/* Adds the template of the public or the private key. */
CK_RV key_template_add(struct key_template *key, CK_OBJECT_CLASS class, const CK_ATTRIBUTE *template, CK_ULONG count);
/* Checks the templates together. The caller checks that `curve` suits `type`. */
CK_RV key_template_check(const struct key_template *key);
/* A key has one purpose. Applications that request both, as Knot does for every key, want to sign. */
bool key_template_decrypts(const struct key_template *key);
/* Logs how the key that was created differs from its templates. */
void key_template_report(const struct key_template *key);

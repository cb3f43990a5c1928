import { expect } from "chai";
import { HsmError, type HsmErrorCode } from "../../src/base/errors.js";
import { ckr } from "../../src/pkcs11-bridge/ckr.js";
import { ckrOf } from "../../src/pkcs11-bridge/errors-to-ckr.js";

describe("a refusal by the nodes", () => {
  const refusals: [HsmErrorCode, number][] = [
    ["ERR_REFUSED_BY_POLICY", ckr.DATA_INVALID],
    ["ERR_RATE_LIMITED", ckr.DEVICE_ERROR],
    ["ERR_UNSUPPORTED_MECHANISM", ckr.MECHANISM_INVALID],
    ["ERR_UNKNOWN_KEY", ckr.KEY_HANDLE_INVALID],
    ["ERR_KEY_NOT_ACTIVE", ckr.KEY_HANDLE_INVALID],
    ["ERR_EXPIRED", ckr.DEVICE_ERROR],
    ["ERR_INVALID_ARGUMENT", ckr.DATA_INVALID],
    ["ERR_INVALID_MESSAGE", ckr.DEVICE_ERROR],
    ["ERR_INTERNAL", ckr.GENERAL_ERROR],
  ];
  for (const [code, expected] of refusals) {
    it(`with the error code ${code} reaches the application as the PKCS#11 return value 0x${expected.toString(16)}`, () => {
      expect(ckrOf(new HsmError(code, "the nodes refused"), "sign")).to.equal(expected);
    });
  }
});

describe("an invalid argument", () => {
  for (const [op, expected] of [
    ["encrypt", ckr.DATA_INVALID],
    ["decrypt", ckr.ENCRYPTED_DATA_INVALID],
    ["verify", ckr.SIGNATURE_INVALID],
    ["generate", ckr.ATTRIBUTE_VALUE_INVALID],
    ["verify-on-curve", ckr.SIGNATURE_INVALID],
    ["generate-pair", ckr.ATTRIBUTE_VALUE_INVALID],
    ["generate-on-curve", ckr.ATTRIBUTE_VALUE_INVALID],
    ["generate-restricted", ckr.ATTRIBUTE_VALUE_INVALID],
    ["import", ckr.ATTRIBUTE_VALUE_INVALID],
    ["keep", ckr.ATTRIBUTE_VALUE_INVALID],
    ["relabel", ckr.ATTRIBUTE_VALUE_INVALID],
    ["store", ckr.ATTRIBUTE_VALUE_INVALID],
    ["set-pin", ckr.PIN_INVALID],
    ["check-code", ckr.USER_TYPE_INVALID],
    ["resume", ckr.ARGUMENTS_BAD],
  ] as const) {
    it(`of the call ${op} reaches the application as the PKCS#11 return value 0x${expected.toString(16)}`, () => {
      expect(ckrOf(new HsmError("ERR_INVALID_ARGUMENT", "too long"), op)).to.equal(expected);
    });
  }
});

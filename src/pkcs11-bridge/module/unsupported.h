/* Refusals of mechanisms, curves and imports. They are also reported to the daemon, because operators read its
 * log first. Mechanisms and curves are reported once each. Call these functions without the lock. */
#pragma once

#include "module.h"

/* `allowed`: the mechanisms of the key's policy if that is the reason, otherwise NULL. */
CK_RV unsupported_mechanism(const struct target *target, CK_MECHANISM_TYPE type, CK_FLAGS purpose,
                            const struct mechanism_list *allowed);
CK_RV unsupported_curve(const struct target *target, CK_MECHANISM_TYPE type);
CK_RV unsupported_import(const struct target *target);

// SPDX-License-Identifier: Apache-2.0

#include "icu.h"

#include <unicode/ucol.h>
#include <unicode/usprep.h>

const int32_t COLLATOR_OFF = UCOL_OFF;
const int32_t COLLATOR_ON = UCOL_ON;
const int32_t COLLATOR_CASE_LEVEL = UCOL_CASE_LEVEL;
const int32_t COLLATOR_CASE_FIRST = UCOL_CASE_FIRST;
const int32_t COLLATOR_UPPER_FIRST = UCOL_UPPER_FIRST;
const int32_t COLLATOR_LOWER_FIRST = UCOL_LOWER_FIRST;
const int32_t COLLATOR_STRENGTH = UCOL_STRENGTH;
const int32_t COLLATOR_PRIMARY = UCOL_PRIMARY;
const int32_t COLLATOR_SECONDARY = UCOL_SECONDARY;
const int32_t COLLATOR_TERTIARY = UCOL_TERTIARY;
const int32_t COLLATOR_QUATERNARY = UCOL_QUATERNARY;
const int32_t COLLATOR_IDENTICAL = UCOL_IDENTICAL;
const int32_t COLLATOR_NUMERIC_COLLATION = UCOL_NUMERIC_COLLATION;
const int32_t COLLATOR_ALTERNATE_HANDLING = UCOL_ALTERNATE_HANDLING;
const int32_t COLLATOR_NON_IGNORABLE = UCOL_NON_IGNORABLE;
const int32_t COLLATOR_SHIFTED = UCOL_SHIFTED;
const int32_t COLLATOR_DEFAULT = UCOL_DEFAULT;
const int32_t COLLATOR_NORMALIZATION_MODE = UCOL_NORMALIZATION_MODE;
const int32_t COLLATOR_FRENCH_COLLATION = UCOL_FRENCH_COLLATION;
const int32_t COLLATOR_REORDER_CODE_SPACE = UCOL_REORDER_CODE_SPACE;

struct UCollator *collator_open(const char *locale, int32_t *status) {
    return ucol_open(locale, (UErrorCode *)status);
}

void collator_close(struct UCollator *collator) { ucol_close(collator); }

const char *collator_locale(const struct UCollator *collator, int32_t *status) {
    return ucol_getLocaleByType(collator, ULOC_VALID_LOCALE, (UErrorCode *)status);
}

void collator_version(const struct UCollator *collator, uint8_t *version) { ucol_getVersion(collator, version); }

int32_t collator_get(const struct UCollator *collator, int32_t attribute, int32_t *status) {
    return ucol_getAttribute(collator, attribute, (UErrorCode *)status);
}

void collator_set(struct UCollator *collator, int32_t attribute, int32_t value, int32_t *status) {
    ucol_setAttribute(collator, attribute, value, (UErrorCode *)status);
}

void collator_set_max_variable(struct UCollator *collator, int32_t group, int32_t *status) {
    ucol_setMaxVariable(collator, group, (UErrorCode *)status);
}

int collator_compare(const struct UCollator *collator, const void *a, int32_t aLength, const void *b, int32_t bLength) {
    UErrorCode status = U_ZERO_ERROR;
    return ucol_strcollUTF8(collator, a, aLength, b, bLength, &status);
}

int32_t collator_key(const struct UCollator *collator, const uint16_t *text, int32_t length, uint8_t *key, int32_t room) {
    return ucol_getSortKey(collator, text, length, key, room);
}

int32_t sasl_prepare(const uint16_t *text, int32_t length, uint16_t *prepared, int32_t room, int isStored) {
    UErrorCode status = U_ZERO_ERROR;
    UStringPrepProfile *profile = usprep_openByType(USPREP_RFC4013_SASLPREP, &status);
    if (U_FAILURE(status)) return -1;
    int32_t options = isStored ? USPREP_DEFAULT : USPREP_ALLOW_UNASSIGNED;
    int32_t count = usprep_prepare(profile, text, length, prepared, room, options, NULL, &status);
    usprep_close(profile);
    return U_FAILURE(status) ? -1 : count;
}

// SPDX-License-Identifier: Apache-2.0

// Foundation has its own version of ICU, and the compiler refuses two definitions of a type. So no header of ICU is included here.
#ifndef THOLOS_ICU_H
#define THOLOS_ICU_H

#include <stdbool.h>
#include <stdint.h>

struct UCollator;

// ICU's UCOL_ constants. A status is its UErrorCode: 0 at first, and above 0 after a failure.
extern const int32_t COLLATOR_OFF, COLLATOR_ON, COLLATOR_CASE_LEVEL, COLLATOR_CASE_FIRST, COLLATOR_UPPER_FIRST,
    COLLATOR_LOWER_FIRST, COLLATOR_STRENGTH, COLLATOR_PRIMARY, COLLATOR_SECONDARY, COLLATOR_TERTIARY, COLLATOR_QUATERNARY,
    COLLATOR_IDENTICAL, COLLATOR_NUMERIC_COLLATION, COLLATOR_ALTERNATE_HANDLING, COLLATOR_NON_IGNORABLE, COLLATOR_SHIFTED,
    COLLATOR_DEFAULT, COLLATOR_NORMALIZATION_MODE, COLLATOR_FRENCH_COLLATION, COLLATOR_REORDER_CODE_SPACE;

struct UCollator *collator_open(const char *locale, int32_t *status);
void collator_close(struct UCollator *collator);
const char *collator_locale(const struct UCollator *collator, int32_t *status);
void collator_version(const struct UCollator *collator, uint8_t *version);
int32_t collator_get(const struct UCollator *collator, int32_t attribute, int32_t *status);
void collator_set(struct UCollator *collator, int32_t attribute, int32_t value, int32_t *status);
void collator_set_max_variable(struct UCollator *collator, int32_t group, int32_t *status);
int collator_compare(const struct UCollator *collator, const void *a, int32_t aLength, const void *b, int32_t bLength);
int32_t collator_key(const struct UCollator *collator, const uint16_t *text, int32_t length, uint8_t *key, int32_t room);
// Applies SASLprep (RFC 4013) and returns the length of the result, or -1 for prohibited text.
int32_t sasl_prepare(const uint16_t *text, int32_t length, uint16_t *prepared, int32_t room, int isStored);
bool character_is_known(int32_t character);
bool character_is_delimiter(int32_t character);
int32_t character_fold_case(int32_t character, bool isTurkish);
// -1 if the character is itself a diacritic.
int32_t character_without_diacritics(int32_t character);
// The one character that is a letter with a combining mark; negative if there is none.
int32_t character_compose(int32_t letter, int32_t mark);
// The classes of Unicode's rules for word boundaries. A character that is "alone" is a word by itself, as an ideograph is.
enum {
    WORD_OTHER, WORD_LETTER, WORD_DIGIT, WORD_KATAKANA, WORD_BETWEEN_LETTERS, WORD_BETWEEN_DIGITS, WORD_BETWEEN_BOTH, WORD_CONNECTOR,
    WORD_MARK, WORD_UNSPACED, WORD_ALONE
};
int32_t character_word_class(int32_t character);
bool character_is_hebrew_letter(int32_t character);
// Two of these are a flag.
bool character_is_regional_indicator(int32_t character);
bool character_is_pictograph(int32_t character);
enum { FOLDED_LENGTH_MAX = 4 };
// Writes the characters that stand for one without its case, its compatibility form and its diacritics, and returns their number.
int32_t character_fold(int32_t character, int32_t *folded);
bool character_is_letter(int32_t character);
bool character_is_space(int32_t character);
int32_t character_lowercase(int32_t character);
uint32_t unicode_version(void);
bool text_contains(const uint8_t *text, long count, const uint8_t *part, long partCount);

#endif

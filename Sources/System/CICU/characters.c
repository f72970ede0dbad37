// SPDX-License-Identifier: Apache-2.0

// The character properties behind text indexes. They are limited to Unicode 8.0, as MongoDB's are, so that characters that a
// newer ICU learns do not change stored terms.
#include "icu.h"

#include <unicode/uchar.h>
#include <unicode/unorm2.h>

bool character_is_known(int32_t character) {
    UVersionInfo age;
    u_charAge(character, age);
    return age[0] != 0 && age[0] <= 8;
}

bool character_is_delimiter(int32_t character) {
    const UProperty properties[] = {
        UCHAR_PATTERN_SYNTAX, UCHAR_WHITE_SPACE, UCHAR_DASH, UCHAR_HYPHEN, UCHAR_QUOTATION_MARK, UCHAR_TERMINAL_PUNCTUATION,
    };
    for (int index = 0; index < 6; index++) {
        if (u_hasBinaryProperty(character, properties[index])) return character_is_known(character);
    }
    return false;
}

int32_t character_fold_case(int32_t character, bool isTurkish) {
    int32_t folded = u_foldCase(character, isTurkish ? U_FOLD_CASE_EXCLUDE_SPECIAL_I : U_FOLD_CASE_DEFAULT);
    return folded == character || (character_is_known(character) && character_is_known(folded)) ? folded : character;
}

int32_t character_without_diacritics(int32_t character) {
    if (!character_is_known(character)) return character;
    if (u_hasBinaryProperty(character, UCHAR_DIACRITIC)) return -1;
    UErrorCode status = U_ZERO_ERROR;
    const UNormalizer2 *normalizer = unorm2_getNFCInstance(&status);
    UChar parts[4];
    while (U_SUCCESS(status)) {
        int32_t count = unorm2_getRawDecomposition(normalizer, character, parts, 4, &status);
        if (count != 1 && !(count == 2 && u_hasBinaryProperty(parts[1], UCHAR_DIACRITIC))) break;
        character = parts[0];
    }
    return character;
}

int32_t character_compose(int32_t letter, int32_t mark) {
    UErrorCode status = U_ZERO_ERROR;
    const UNormalizer2 *normalizer = unorm2_getNFCInstance(&status);
    return U_SUCCESS(status) ? unorm2_composePair(normalizer, letter, mark) : -1;
}

// glibc declares it only for _GNU_SOURCE.
extern void *memmem(const void *text, size_t count, const void *part, size_t partCount);

bool text_contains(const uint8_t *text, long count, const uint8_t *part, long partCount) {
    return partCount == 0 || (count > 0 && memmem(text, (size_t)count, part, (size_t)partCount) != NULL);
}

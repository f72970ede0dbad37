// SPDX-License-Identifier: Apache-2.0
#include <archive.h>
#include <archive_entry.h>
#include <locale.h>

// libarchive converts names to the thread's locale, and drops those that the "C" locale cannot hold.
static inline int archive_read_next_header_utf8(struct archive *archive, struct archive_entry **entry) {
    static _Thread_local locale_t utf8;
    if (!utf8) utf8 = newlocale(LC_CTYPE_MASK, "C.UTF-8", (locale_t)0);
    locale_t before = uselocale(utf8);
    int status = archive_read_next_header(archive, entry);
    uselocale(before);
    return status;
}

static inline int archive_entry_is_regular_file(struct archive_entry *entry) { return archive_entry_filetype(entry) == AE_IFREG; }

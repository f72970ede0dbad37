// SPDX-License-Identifier: Apache-2.0

#pragma once

#include <stddef.h>

/// Returns the bytes of a file in the folder `web` and stores their count in `size`; NULL if there is no such file.
const unsigned char *_Nullable tholos_console_file(const char *_Nonnull name, size_t *_Nonnull size);

// SPDX-License-Identifier: Apache-2.0

// Some distributions have no S2. `-Xcxx -DTHOLOS_HAS_S2=0` builds without it on the others.
#ifndef THOLOS_HAS_S2
#if __has_include(<s2/s2polygon.h>)
#define THOLOS_HAS_S2 1
#else
#define THOLOS_HAS_S2 0
#endif
#endif

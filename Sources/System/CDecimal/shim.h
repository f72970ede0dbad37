// SPDX-License-Identifier: Apache-2.0

// Intel's decimal floating-point library, in the variant "000": arguments by value, no global rounding mode or flags.
#define DECIMAL_CALL_BY_REFERENCE 0
#define DECIMAL_GLOBAL_ROUNDING 0
#define DECIMAL_GLOBAL_EXCEPTION_FLAGS 0
#include <stddef.h>
// The headers need this order.
#include <bid_conf.h>
#include <bid_functions.h>

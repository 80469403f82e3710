#pragma once

#include <stddef.h>

/// One file of the folder Files, as it was when the binary was built.
typedef struct {
    const char *_Nonnull name;
    const unsigned char *_Nonnull bytes;
    size_t count;
} millrace_console_file;

/// The file with this number, counted from 0; NULL after the last one.
const millrace_console_file *_Nullable millrace_console_file_at(size_t number);

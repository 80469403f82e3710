#pragma once

#include <stddef.h>

/// A file from the Files directory, embedded at build time.
typedef struct {
    const char *_Nonnull name;
    const unsigned char *_Nonnull bytes;
    size_t count;
} millrace_console_file;

/// Returns the file at a zero-based index, or NULL past the last file.
const millrace_console_file *_Nullable millrace_console_file_at(size_t number);

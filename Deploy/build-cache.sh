# Sourced by Deploy/build: keeps compiled dependencies outside the clone, so that the next clone does not compile
# them again. The cache is in ~/.cache/millrace, or in $MILLRACE_CACHE; MILLRACE_CACHE=off disables it. It can be
# deleted at any time.
#
# An archive holds the dependencies' objects and modules, and SwiftPM's record of how they were built. SwiftPM
# checks that record as in any incremental build, and recompiles whatever has other options, sources or headers.
# Millrace's own modules are never cached.
#
# The functions use the variables `configuration`, `scratch` and `options` of Deploy/build.

cache=${MILLRACE_CACHE:-${XDG_CACHE_HOME:-${HOME:-/nonexistent}/.cache}/millrace}

# Prints the path of this build's archive up to the checksum, which is the last part of the name.
archive_prefix() {
    local checkout key
    key=$({
        swift --version 2>&1
        nproc
        echo "${options[@]}"
        for checkout in "$scratch"/checkouts/*; do git -C "$checkout" rev-parse HEAD; done
    } | sha256sum)
    echo "$cache/dependencies-$configuration-${key:0:16}"
}

checksum() { cksum <"$1" | tr ' ' .; }

# Fills an unused scratch directory from the cache. Fails if the cache has no intact archive for it.
restore_dependencies() {
    local checkout archive unpacked=$scratch/unpacked
    [ "$cache" != off ] || return 1
    # SwiftPM compares modification times, so a file must have the same one in every clone.
    for checkout in "$scratch"/checkouts/*; do
        find "$checkout" -name .git -prune -o -exec \
            touch --no-dereference --date "@$(git -C "$checkout" log -1 --format=%ct)" {} +
    done
    for archive in "$(archive_prefix)"-*.tar; do
        [ -r "$archive" ] && [[ $archive == *-"$(checksum "$archive")".tar ]] || continue
        # An interrupted restore must not leave a truncated object where the compiler would trust it.
        rm -rf "$unpacked" "$scratch"/*-linux-*
        mkdir "$unpacked" && tar --extract --no-same-owner --file "$archive" --directory "$unpacked" &&
            mv "$unpacked"/*-linux-* "$unpacked/build.db" "$scratch" && rmdir "$unpacked" || continue
        touch "$archive" 2>/dev/null
        return 0
    done
    return 1
}

# Deletes what was restored and what was built with it, and the archive that it came from.
discard_dependencies() {
    rm -rf "$scratch"/*-linux-* "$scratch/build.db" "$scratch/$configuration.yaml"
    rm -f "$(archive_prefix)"-*.tar 2>/dev/null || true
}

# Replaces the archive if any dependency was compiled after the file $1 was modified.
save_dependencies() (
    [ "$cache" != off ] || return 0
    local prefix started products directory module files=() partial archive
    cache=$(realpath --canonicalize-missing "$cache")
    prefix=$(archive_prefix)
    started=$(realpath "$1")
    cd "$scratch" || return 1
    products=$(readlink "$configuration")
    shopt -s nullglob
    for directory in "$products"/*.build; do
        module=$(basename "$directory" .build)
        if compgen -G "checkouts/*/Sources/$module" >/dev/null; then
            files+=("$directory" "$products/Modules/$module".*)
        fi
    done
    [ ${#files[@]} -gt 0 ] && [ -n "$(find "${files[@]}" -name '*.o' -newer "$started" -print -quit)" ] || return 0

    mkdir -p "$cache" 2>/dev/null && partial=$(mktemp "$prefix-XXXXXX.partial" 2>/dev/null) || return 1
    # The POSIX format keeps the nanoseconds of modification times.
    if ! tar --create --format posix --file "$partial" build.db "$products"/swift-version-* "${files[@]}"; then
        rm -f "$partial"
        return 1
    fi
    archive=$prefix-$(checksum "$partial").tar
    rm -f "$prefix"-*.tar
    mv "$partial" "$archive"
    find "$cache" -maxdepth 1 \( -name 'dependencies-*.tar' -mtime +30 -o -name 'dependencies-*.partial' -mtime +0 \) -delete
)

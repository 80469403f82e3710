// The C library's file functions. Paths under `/data` are on the simulated disks.
#include <dirent.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>

#include "calls.h"

namespace simulation {
int syncFile(Inode* inode, int64_t time, bool fails);
void dropCache(Inode* inode);
void resizeFile(Inode* inode, size_t size);
void changeNames(Disk* disk, const Vector<NameChange::Part>& parts);
void syncNames(Disk* disk, Inode* directory);
void syncDisk(Disk* disk);
Inode* makeInode(Disk* disk, bool isDirectory);

/// Applies the disk's latency to a call, and blocks while the disk hangs.
static void use(Disk* disk) {
    while (disk->isHung) wait(nullptr, disk);
    kernel->now += disk->callTime;
}

/// Lets the director inspect a watched disk before any other thread runs.
static void tellDirector(Disk* disk) {
    if (!disk->isWatched) return;
    disk->hasNews = true;
    wake(nullptr, kernel->director);
}

static bool takeOne(int& count) { return count > 0 && count-- > 0; }

ssize_t readFile(Description* file, void* bytes, size_t count, off_t position) {
    auto disk = file->inode->disk;
    use(disk);
    if (file->kind == Description::directory) return failed(EISDIR);
    if (takeOne(disk->failingReads)) return failed(disk->failure);
    return ssize_t(readContent(file->inode->content, size_t(position), bytes, count));
}

ssize_t writeFile(Description* file, const void* bytes, size_t count, off_t position) {
    auto disk = file->inode->disk;
    use(disk);
    if (takeOne(disk->failingWrites)) return failed(disk->failure);
    if (disk->used >= disk->capacity) return failed(ENOSPC);
    if (disk->used + count > disk->capacity) count = std::max<size_t>(1, disk->capacity - disk->used);
    writeContent(file->inode, size_t(position), bytes, count);
    tellDirector(disk);
    return ssize_t(count);
}
}  // namespace simulation

using namespace simulation;

// MARK: Paths and directories

/// A resolved path: its disk, parent directory and last component.
struct Place {
    Disk* disk = nullptr;
    String rest, name;
    Inode* parent = nullptr;
    Inode* inode = nullptr;

    explicit Place(const char* path) {
        if (!self || !path) return;
        disk = findDisk(self->process->machine, path, rest);
        if (!disk) return;
        use(disk);
        if (rest.ends_with("/.")) rest.pop_back();
        while (!rest.empty() && rest.back() == '/') rest.pop_back();
        auto slash = rest.rfind('/');
        if (slash == String::npos) {
            inode = disk->root;
            return;
        }
        name = rest.substr(slash + 1);
        parent = lookUp(disk, rest.substr(0, slash));
        if (parent && !parent->isDirectory) parent = nullptr;
        if (!parent) return;
        auto found = parent->names.find(name);
        if (found != parent->names.end()) inode = found->second;
    }
};

/// Opens a simulated system file; returns `nullptr` if the real file should be used.
static Description* systemFile(const char* path) {
    auto begins = [&](const char* start) { return strncmp(path, start, strlen(start)) == 0; };
    if (!self || !(begins("/proc/") || begins("/sys/") || begins("/dev/")) || strcmp(path, "/dev/null") == 0) {
        return nullptr;
    }
    auto it = make<Description>();
    it->kind = Description::text;
    if (int number = 0; sscanf(path, "/proc/%d/stat", &number) == 1) {
        // libdispatch reads this state to count its runnable threads.
        char state = 'S';
        for (auto thread : self->process->threads) {
            if (thread->id == number && thread->state <= Thread::ready) state = 'R';
        }
        it->bytes = String("1 (x) ") + state + " 0 0\n";
    } else if (strcmp(path, "/dev/urandom") == 0 || strcmp(path, "/dev/random") == 0) {
        for (int count = 0; count < 4096; count++) it->bytes.push_back(char(self->process->random.next()));
    } else {
        it->isAtEnd = true;
    }
    return it;
}

static int openPath(const char* path, int flags) {
    Place place(path);
    auto disk = place.disk;
    if (!place.inode) {
        if (!(flags & O_CREAT) || !place.parent) return failed(ENOENT);
        if (disk->used >= disk->capacity) return failed(ENOSPC);
        if (takeOne(disk->failingWrites)) return failed(disk->failure);
        place.inode = makeInode(disk, false);
        changeNames(disk, {{place.parent, place.name, place.inode}});
    } else if (flags & O_EXCL) {
        return failed(EEXIST);
    }
    auto inode = place.inode;
    if (inode->isDirectory && (flags & O_ACCMODE) != O_RDONLY) return failed(EISDIR);
    if (!inode->isDirectory && (flags & O_DIRECTORY)) return failed(ENOTDIR);
    if (flags & O_TRUNC) resizeFile(inode, 0);
    auto it = make<Description>();
    it->kind = inode->isDirectory ? Description::directory : Description::file;
    it->inode = inode;
    it->path = path;
    inode->references++;
    return install(self->process, it);
}

SIMULATED int open(const char* path, int flags, ...) {
    va_list list;
    va_start(list, flags);
    int mode = va_arg(list, int);
    va_end(list);
    String rest;
    if (self && findDisk(self->process->machine, path, rest)) return openPath(path, flags);
    if (auto it = systemFile(path)) {
        if (!it->isAtEnd) return install(self->process, it);
        trace("%s not found", path);
        destroy(it);
        return failed(ENOENT);
    }
    using Function = int (*)(const char*, int, ...);
    static auto real = reinterpret_cast<Function>(dlsym(RTLD_NEXT, "open"));
    return real(path, flags, mode);
}
SIMULATED int open64(const char* path, int flags, ...) __attribute__((alias("open")));

SIMULATED int access(const char* path, int mode) __THROW {
    Place place(path);
    if (!place.disk) return REAL(access)(path, mode);
    return place.inode ? 0 : failed(ENOENT);
}

SIMULATED int rename(const char* path, const char* newPath) __THROW {
    Place from(path), to(newPath);
    if (!from.disk) return REAL(rename)(path, newPath);
    if (!from.inode || !to.parent) return failed(ENOENT);
    if (from.disk != to.disk) return failed(EXDEV);
    if (takeOne(from.disk->failingWrites)) return failed(from.disk->failure);
    if (from.inode == to.inode) return 0;
    if (to.inode && to.inode->isDirectory && !to.inode->names.empty()) return failed(ENOTEMPTY);
    changeNames(from.disk, {{from.parent, from.name, nullptr}, {to.parent, to.name, from.inode}});
    return 0;
}

static int removeName(Place& place, bool isDirectory) {
    if (!place.inode || !place.parent) return failed(ENOENT);
    if (place.inode->isDirectory != isDirectory) return failed(isDirectory ? ENOTDIR : EISDIR);
    if (!place.inode->names.empty()) return failed(ENOTEMPTY);
    changeNames(place.disk, {{place.parent, place.name, nullptr}});
    return 0;
}

SIMULATED int unlink(const char* path) __THROW {
    Place place(path);
    return place.disk ? removeName(place, false) : REAL(unlink)(path);
}

SIMULATED int rmdir(const char* path) __THROW {
    Place place(path);
    return place.disk ? removeName(place, true) : REAL(rmdir)(path);
}

SIMULATED int mkdir(const char* path, mode_t mode) __THROW {
    Place place(path);
    if (!place.disk) return REAL(mkdir)(path, mode);
    if (place.inode) return failed(EEXIST);
    if (!place.parent) return failed(ENOENT);
    if (place.disk->used >= place.disk->capacity) return failed(ENOSPC);
    changeNames(place.disk, {{place.parent, place.name, makeInode(place.disk, true)}});
    return 0;
}

/// An open directory stream.
struct Listing {
    Vector<String> names;
    size_t next = 0;
    dirent entry = {};
};

SIMULATED DIR* opendir(const char* path) {
    Place place(path);
    if (!place.disk) return REAL(opendir)(path);
    if (!place.inode || !place.inode->isDirectory) {
        errno = place.inode ? ENOTDIR : ENOENT;
        return nullptr;
    }
    auto listing = make<Listing>();
    for (auto& [name, inode] : place.inode->names) listing->names.push_back(name);
    return reinterpret_cast<DIR*>(listing);
}

SIMULATED dirent* readdir(DIR* directory) {
    if (!isShared(directory)) return REAL(readdir)(directory);
    auto listing = reinterpret_cast<Listing*>(directory);
    if (listing->next == listing->names.size()) return nullptr;
    auto& name = listing->names[listing->next++];
    strncpy(listing->entry.d_name, name.c_str(), sizeof listing->entry.d_name - 1);
    return &listing->entry;
}
SIMULATED dirent64* readdir64(DIR* directory) __attribute__((alias("readdir")));

SIMULATED int closedir(DIR* directory) {
    if (!isShared(directory)) return REAL(closedir)(directory);
    destroy(reinterpret_cast<Listing*>(directory));
    return 0;
}

// MARK: File attributes

static int describe(Inode* inode, struct stat* status) {
    memset(status, 0, sizeof *status);
    status->st_mode = inode->isDirectory ? S_IFDIR | 0755 : S_IFREG | 0644;
    status->st_size = off_t(inode->content.size);
    status->st_ino = inode->number;
    status->st_dev = reinterpret_cast<uintptr_t>(inode->disk) >> 4 & 0xffffffff;
    status->st_nlink = 1;
    status->st_blksize = pageSize;
    status->st_blocks = blkcnt_t(inode->content.pages.size() * (pageSize / 512));
    return 0;
}

SIMULATED int stat(const char* path, struct stat* status) __THROW {
    Place place(path);
    if (place.disk) return place.inode ? describe(place.inode, status) : failed(ENOENT);
    using Function = int (*)(const char*, struct stat*);
    static auto real = reinterpret_cast<Function>(dlsym(RTLD_NEXT, "stat"));
    return real(path, status);
}
SIMULATED int stat64(const char* path, struct stat64* status) __attribute__((alias("stat")));

SIMULATED int lstat(const char* path, struct stat* status) __THROW {
    Place place(path);
    if (place.disk) return place.inode ? describe(place.inode, status) : failed(ENOENT);
    return REAL(lstat)(path, status);
}

SIMULATED int fstat(int descriptor, struct stat* status) __THROW {
    auto it = find(descriptor);
    if (!it) return REAL(fstat)(descriptor, status);
    if (it->inode) return describe(it->inode, status);
    memset(status, 0, sizeof *status);
    status->st_mode = S_IFCHR;
    return 0;
}
SIMULATED int fstat64(int descriptor, struct stat64* status) __attribute__((alias("fstat")));

static int describe(Disk* disk, struct statvfs* status) {
    memset(status, 0, sizeof *status);
    status->f_bsize = status->f_frsize = pageSize;
    status->f_blocks = disk->capacity / pageSize;
    status->f_bfree = status->f_bavail = disk->capacity > disk->used ? (disk->capacity - disk->used) / pageSize : 0;
    return 0;
}

SIMULATED int statvfs(const char* path, struct statvfs* status) __THROW {
    Place place(path);
    return place.disk ? describe(place.disk, status) : REAL(statvfs)(path, status);
}

SIMULATED int statfs(const char* path, struct statfs* status) __THROW {
    if (!self) return REAL(statfs)(path, status);
    memset(status, 0, sizeof *status);
    return 0;
}

SIMULATED int fstatfs(int descriptor, struct statfs* status) __THROW {
    if (!find(descriptor)) return REAL(fstatfs)(descriptor, status);
    memset(status, 0, sizeof *status);
    status->f_type = 0xef53;
    return 0;
}

// MARK: Reading and writing

SIMULATED ssize_t pread(int descriptor, void* bytes, size_t count, off_t position) {
    auto it = find(descriptor);
    return it ? readFile(it, bytes, count, position) : REAL(pread)(descriptor, bytes, count, position);
}
SIMULATED ssize_t pread64(int, void*, size_t, off64_t) __attribute__((alias("pread")));

SIMULATED ssize_t preadv2(int descriptor, const iovec* parts, int count, off_t position, int flags) {
    auto it = find(descriptor);
    if (!it) return REAL(preadv2)(descriptor, parts, count, position, flags);
    if (kernel->random.chance(it->inode->disk->coldReads)) return failed(EAGAIN);
    return readFile(it, parts[0].iov_base, parts[0].iov_len, position);
}

SIMULATED ssize_t pwrite(int descriptor, const void* bytes, size_t count, off_t position) {
    auto it = find(descriptor);
    return it ? writeFile(it, bytes, count, position) : REAL(pwrite)(descriptor, bytes, count, position);
}
SIMULATED ssize_t pwrite64(int, const void*, size_t, off64_t) __attribute__((alias("pwrite")));

SIMULATED off_t lseek(int descriptor, off_t position, int from) __THROW {
    auto it = find(descriptor);
    if (!it) return REAL(lseek)(descriptor, position, from);
    if (from == SEEK_CUR) position += it->position;
    if (from == SEEK_END) position += off_t(it->inode->content.size);
    return it->position = position;
}

SIMULATED int ftruncate(int descriptor, off_t size) __THROW {
    auto it = find(descriptor);
    if (!it) return REAL(ftruncate)(descriptor, size);
    use(it->inode->disk);
    resizeFile(it->inode, size_t(size));
    return 0;
}
SIMULATED int ftruncate64(int, off64_t) __attribute__((alias("ftruncate")));

SIMULATED int fallocate(int descriptor, int mode, off_t start, off_t count) {
    auto it = find(descriptor);
    if (!it) return REAL(fallocate)(descriptor, mode, start, count);
    auto disk = it->inode->disk;
    if (mode != 0) return 0;
    if (disk->used + size_t(count) > disk->capacity) return failed(ENOSPC);
    for (off_t place = 0; place < count; place += pageSize) {
        uint8_t zero = 0;
        if (size_t(start + place) >= it->inode->content.size) writeContent(it->inode, size_t(start + place), &zero, 1);
    }
    if (it->inode->content.size < size_t(start + count)) resizeFile(it->inode, size_t(start + count));
    return 0;
}
SIMULATED int fallocate64(int, int, off64_t, off64_t) __attribute__((alias("fallocate")));

SIMULATED int posix_fadvise(int descriptor, off_t start, off_t count, int advice) __THROW {
    auto it = find(descriptor);
    if (!it) return REAL(posix_fadvise)(descriptor, start, count, advice);
    if (advice == POSIX_FADV_DONTNEED && it->kind == Description::file) dropCache(it->inode);
    return 0;
}

// MARK: Durability

/// Whether `path` contains one of the lines of `patterns`.
static bool matches(const String& path, const String& patterns) {
    for (size_t start = 0; start < patterns.size();) {
        size_t end = std::min(patterns.find('\n', start), patterns.size());
        if (end > start && path.find(patterns.substr(start, end - start)) != String::npos) return true;
        start = end + 1;
    }
    return false;
}

/// Whether a planted bug makes this sync a no-op.
static bool isForgotten(Disk* disk, const String& path) { return matches(path, disk->forgottenSyncs); }

static bool takeSyncFailure(Disk* disk, const String& path) {
    return (disk->failingPaths.empty() || matches(path, disk->failingPaths)) && takeOne(disk->failingSyncs);
}

SIMULATED int fsync(int descriptor) {
    auto it = find(descriptor);
    if (!it) return REAL(fsync)(descriptor);
    auto disk = it->inode->disk;
    use(disk);
    auto time = disk->syncTime / 2 + int64_t(kernel->random.below(uint64_t(disk->syncTime) + 1));
    if (isForgotten(disk, it->kind == Description::directory ? it->path + "//" : it->path)) return 0;
    bool fails = takeSyncFailure(disk, it->path);
    it->references++;
    if (it->kind == Description::directory) {
        sleepUntil(kernel->now + time);
        if (!fails) syncNames(disk, it->inode);
    } else {
        syncFile(it->inode, time, fails);
    }
    tellDirector(disk);
    while (disk->isHung) wait(nullptr, disk);
    unref(it);
    return fails && disk->failure != 0 ? failed(disk->failure) : 0;
}

SIMULATED int fdatasync(int descriptor) {
    return find(descriptor) ? fsync(descriptor) : REAL(fdatasync)(descriptor);
}

/// A no-op, because this call guarantees no durability.
SIMULATED int sync_file_range(int descriptor, off64_t start, off64_t count, unsigned flags) {
    return find(descriptor) ? 0 : REAL(sync_file_range)(descriptor, start, count, flags);
}

SIMULATED int syncfs(int descriptor) __THROW {
    auto it = find(descriptor);
    if (!it) return REAL(syncfs)(descriptor);
    auto disk = it->inode->disk;
    use(disk);
    if (isForgotten(disk, "syncfs")) return 0;
    sleepUntil(kernel->now + disk->syncTime);
    while (disk->isHung) wait(nullptr, disk);
    if (takeSyncFailure(disk, "syncfs")) return disk->failure != 0 ? failed(disk->failure) : 0;
    syncDisk(disk);
    tellDirector(disk);
    return 0;
}

SIMULATED int flock(int descriptor, int operation) __THROW {
    auto it = find(descriptor);
    if (!it) return REAL(flock)(descriptor, operation);
    auto& lock = it->inode->lock;
    if (operation & LOCK_UN) {
        if (lock == it) lock = nullptr;
        return 0;
    }
    if (lock && lock != it) return failed(EWOULDBLOCK);
    lock = it;
    return 0;
}

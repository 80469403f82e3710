// Files and directories, each with a cached and a durable state.
#include <algorithm>
#include <cstring>

#include "kernel.h"

namespace simulation {

static void unrefPage(Page* page) {
    if (page && --page->references == 0) destroy(page);
}

static void setPage(Content& content, size_t place, Page* page) {
    if (place >= content.pages.size()) content.pages.resize(place + 1);
    if (page) page->references++;
    unrefPage(content.pages[place]);
    content.pages[place] = page;
}

static void clear(Content& content) {
    for (auto page : content.pages) unrefPage(page);
    content.pages.clear();
    content.size = 0;
}

void unrefInode(Inode* inode) {
    if (--inode->references > 0) return;
    for (auto page : inode->content.pages) {
        if (page) inode->disk->used -= pageSize;
    }
    clear(inode->content);
    clear(inode->durable);
    for (auto& [name, child] : inode->names) unrefInode(child);
    for (auto& [name, child] : inode->durableNames) unrefInode(child);
    destroy(inode);
}

size_t readContent(const Content& content, size_t position, void* bytes, size_t count) {
    if (position >= content.size) return 0;
    count = std::min(count, content.size - position);
    for (size_t done = 0; done < count;) {
        size_t place = (position + done) / pageSize, start = (position + done) % pageSize;
        size_t part = std::min(count - done, pageSize - start);
        auto target = static_cast<uint8_t*>(bytes) + done;
        if (place < content.pages.size() && content.pages[place]) {
            memcpy(target, content.pages[place]->bytes + start, part);
        } else {
            memset(target, 0, part);
        }
        done += part;
    }
    return count;
}

/// Returns a writable page, copying it if it is shared.
static Page* ownPage(Content& content, size_t place) {
    if (place >= content.pages.size()) content.pages.resize(place + 1);
    auto& page = content.pages[place];
    if (!page) return page = make<Page>();
    if (page->references > 1) {
        auto copy = make<Page>();
        memcpy(copy->bytes, page->bytes, pageSize);
        page->references--;
        page = copy;
    }
    return page;
}

static void noteChange(Inode* inode, size_t place) {
    auto& changed = inode->changed;
    if (changed.empty() || changed.back() != place) changed.push_back(uint32_t(place));
}

void writeContent(Inode* inode, size_t position, const void* bytes, size_t count) {
    if (position <= inode->rottenPosition && inode->rottenPosition < position + count) inode->rottenBits = 0;
    for (size_t done = 0; done < count;) {
        size_t place = (position + done) / pageSize, start = (position + done) % pageSize;
        size_t part = std::min(count - done, pageSize - start);
        auto& pages = inode->content.pages;
        if (place >= pages.size() || !pages[place]) inode->disk->used += pageSize;
        memcpy(ownPage(inode->content, place)->bytes + start, static_cast<const uint8_t*>(bytes) + done, part);
        noteChange(inode, place);
        done += part;
    }
    inode->content.size = std::max(inode->content.size, position + count);
}

static void resize(Content& content, size_t size) {
    size_t needed = (size + pageSize - 1) / pageSize;
    for (size_t place = needed; place < content.pages.size(); place++) unrefPage(content.pages[place]);
    if (content.pages.size() > needed) content.pages.resize(needed);
    if (size < content.size && size % pageSize != 0 && needed <= content.pages.size()
        && content.pages[needed - 1]) {
        memset(ownPage(content, needed - 1)->bytes + size % pageSize, 0, pageSize - size % pageSize);
    }
    content.size = size;
}

void resizeFile(Inode* inode, size_t size) {
    if (size <= inode->rottenPosition) inode->rottenBits = 0;
    size_t before = 0, after = 0;
    for (auto page : inode->content.pages) before += page != nullptr;
    bool isShorter = size < inode->content.size;
    resize(inode->content, size);
    for (auto page : inode->content.pages) after += page != nullptr;
    inode->disk->used -= (before - after) * pageSize;
    if (isShorter && size % pageSize != 0) noteChange(inode, size / pageSize);
}

/// The data that a sync makes durable: the file's contents when the sync started.
struct Writeback {
    Content content;
    Vector<uint32_t> changed;
};

static Writeback begin(Inode* inode) {
    Writeback writeback;
    std::sort(inode->changed.begin(), inode->changed.end());
    auto end = std::unique(inode->changed.begin(), inode->changed.end());
    writeback.changed.assign(inode->changed.begin(), end);
    writeback.content.size = inode->content.size;
    for (auto place : writeback.changed) {
        setPage(
            writeback.content, place,
            place < inode->content.pages.size() ? inode->content.pages[place] : nullptr);
    }
    return writeback;
}

/// Makes the sectors selected by `isKept` durable.
template <class Kept>
static void write(Inode* inode, const Writeback& writeback, Kept isKept) {
    auto& durable = inode->durable;
    if (isKept()) resize(durable, writeback.content.size);
    for (auto place : writeback.changed) {
        auto page = place < writeback.content.pages.size() ? writeback.content.pages[place] : nullptr;
        if (size_t(place) * pageSize >= durable.size) continue;
        for (size_t start = 0; start < pageSize; start += sectorSize) {
            if (!isKept()) continue;
            auto target = ownPage(durable, place)->bytes + start;
            if (page) {
                memcpy(target, page->bytes + start, sectorSize);
            } else {
                memset(target, 0, sectorSize);
            }
        }
    }
}

int syncFile(Inode* inode, int64_t time, bool fails) {
    auto writeback = begin(inode);
    auto number = ++inode->begunSyncs;
    sleepUntil(kernel->now + time);
    if (number < inode->endedSync) {
        // A later sync has already completed, and older data must not overwrite it.
        clear(writeback.content);
        return fails ? -1 : 0;
    }
    inode->endedSync = number;
    if (fails) {
        // Failed writes are not retried, although the data stays in the page cache.
        double kept = double(kernel->random.below(5)) / 4;
        write(inode, writeback, [&] { return kernel->random.chance(kept); });
    } else {
        resize(inode->durable, writeback.content.size);
        for (auto place : writeback.changed) {
            if (size_t(place) * pageSize >= writeback.content.size) continue;
            setPage(inode->durable, place, writeback.content.pages[place]);
        }
    }
    // Pages written during the sync stay dirty.
    Vector<uint32_t> left;
    std::sort(inode->changed.begin(), inode->changed.end());
    inode->changed.erase(std::unique(inode->changed.begin(), inode->changed.end()), inode->changed.end());
    for (auto place : inode->changed) {
        auto now = place < inode->content.pages.size() ? inode->content.pages[place] : nullptr;
        auto then = place < writeback.content.pages.size() ? writeback.content.pages[place] : nullptr;
        bool wasThere = std::binary_search(writeback.changed.begin(), writeback.changed.end(), place);
        if (!wasThere || now != then) left.push_back(place);
    }
    inode->changed = std::move(left);
    clear(writeback.content);
    return fails ? -1 : 0;
}

/// Returns the pages in which `content` differs from `copy`, and updates `copy`.
Vector<uint32_t> updateCopy(Content& copy, const Content& content) {
    Vector<uint32_t> changed;
    for (size_t place = 0; place < std::max(copy.pages.size(), content.pages.size()); place++) {
        // A shared page is copied before it is written, so equal addresses mean equal bytes.
        auto page = place < content.pages.size() ? content.pages[place] : nullptr;
        if (page == (place < copy.pages.size() ? copy.pages[place] : nullptr)) continue;
        setPage(copy, place, page);
        changed.push_back(uint32_t(place));
    }
    return changed;
}

/// Evicts clean pages, so that they are read from disk again.
void dropCache(Inode* inode) {
    if (!inode->changed.empty()) return;
    for (size_t place = 0; place < inode->content.pages.size(); place++) {
        auto page = place < inode->durable.pages.size() ? inode->durable.pages[place] : nullptr;
        if (page) setPage(inode->content, place, page);
    }
}

// MARK: Directory entries

static void apply(Disk* disk, const NameChange& change) {
    for (auto& part : change.parts) {
        auto& names = part.directory->durableNames;
        auto old = names.find(part.name);
        Inode* gone = old == names.end() ? nullptr : old->second;
        if (part.inode) {
            part.inode->references++;
            names[part.name] = part.inode;
        } else if (old != names.end()) {
            names.erase(old);
        }
        if (gone) unrefInode(gone);
    }
}

static void forget(const NameChange& change) {
    for (auto& part : change.parts) {
        unrefInode(part.directory);
        if (part.inode) unrefInode(part.inode);
    }
}

/// Applies changes to directory entries, which become durable atomically.
void changeNames(Disk* disk, const Vector<NameChange::Part>& parts) {
    for (auto& part : parts) {
        part.directory->references++;
        if (part.inode) part.inode->references++;
        auto& names = part.directory->names;
        auto old = names.find(part.name);
        Inode* gone = old == names.end() ? nullptr : old->second;
        if (part.inode) {
            part.inode->references++;
            names[part.name] = part.inode;
        } else if (old != names.end()) {
            names.erase(old);
        }
        if (gone) unrefInode(gone);
    }
    disk->changes.push_back({parts});
}

void syncNames(Disk* disk, Inode* directory) {
    Vector<NameChange> left;
    for (auto& change : disk->changes) {
        if (!directory || change.parts[0].directory == directory) {
            apply(disk, change);
            forget(change);
        } else {
            left.push_back(std::move(change));
        }
    }
    disk->changes = std::move(left);
}

Inode* makeInode(Disk* disk, bool isDirectory) {
    auto inode = make<Inode>();
    inode->isDirectory = isDirectory;
    inode->disk = disk;
    inode->number = ++disk->lastNumber;
    return inode;
}

Inode* lookUp(Disk* disk, const String& path, bool isDurable) {
    auto inode = disk->root;
    for (size_t start = 0; start < path.size();) {
        size_t end = std::min(path.find('/', start), path.size());
        if (end > start) {
            auto& names = isDurable ? inode->durableNames : inode->names;
            auto found = names.find(path.substr(start, end - start));
            if (found == names.end()) return nullptr;
            inode = found->second;
        }
        start = end + 1;
    }
    return inode;
}

/// Disks are mounted at `/data/NAME`.
Disk* findDisk(Machine* machine, const char* path, String& rest) {
    static const char mount[] = "/data/";
    if (!machine || strncmp(path, mount, sizeof mount - 1) != 0) return nullptr;
    auto name = path + sizeof mount - 1;
    auto end = strchr(name, '/');
    if (!end) end = name + strlen(name);
    auto found = machine->disks.find(String(name, size_t(end - name)));
    if (found == machine->disks.end()) return nullptr;
    rest = end;
    return found->second;
}

template <class Body>
static void visit(Inode* inode, Body body) {
    body(inode);
    for (auto& [name, child] : inode->names) visit(child, body);
}

void syncDisk(Disk* disk) {
    syncNames(disk, nullptr);
    visit(disk->root, [](Inode* inode) {
        inode->endedSync = ++inode->begunSyncs;
        auto writeback = begin(inode);
        resize(inode->durable, writeback.content.size);
        for (auto place : writeback.changed) {
            if (place < writeback.content.pages.size() && size_t(place) * pageSize < writeback.content.size) {
                setPage(inode->durable, place, writeback.content.pages[place]);
            }
        }
        inode->changed.clear();
        clear(writeback.content);
    });
}

/// Keeps synced data, and about the fraction `kept` of unsynced data.
void losePower(Disk* disk, double kept) {
    auto isKept = [&] { return kernel->random.chance(kept); };
    visit(disk->root, [&](Inode* inode) {
        if (inode->isDirectory || inode->changed.empty()) return;
        auto writeback = begin(inode);
        write(inode, writeback, isKept);
        inode->changed.clear();
        clear(writeback.content);
    });
    // Directory changes become durable in journal order.
    bool isOver = false;
    for (auto& change : disk->changes) {
        isOver = isOver || !isKept();
        if (!isOver) apply(disk, change);
        forget(change);
    }
    disk->changes.clear();
    auto restore = [&](auto restore, Inode* inode) -> void {
        auto old = std::move(inode->names);
        inode->names = inode->durableNames;
        for (auto& [name, child] : inode->names) child->references++;
        for (auto& [name, child] : old) unrefInode(child);
        clear(inode->content);
        inode->content.size = inode->durable.size;
        for (size_t place = 0; place < inode->durable.pages.size(); place++) {
            setPage(inode->content, place, inode->durable.pages[place]);
        }
        inode->lock = nullptr;
        for (auto& [name, child] : inode->names) restore(restore, child);
    };
    restore(restore, disk->root);
    // Recomputed only now, because restoring frees the space of lost files.
    disk->used = 0;
    visit(disk->root, [&](Inode* inode) {
        for (auto page : inode->content.pages) disk->used += page ? pageSize : 0;
    });
}

/// Returns a copy of the disk with only its durable state.
Disk* copyDisk(Disk* disk) {
    auto copy = make<Disk>();
    copy->capacity = disk->capacity;
    copy->syncTime = disk->syncTime;
    copy->callTime = disk->callTime;
    copy->lastNumber = disk->lastNumber;
    auto duplicate = [&](auto duplicate, Inode* inode) -> Inode* {
        auto other = makeInode(copy, inode->isDirectory);
        other->references = 1;
        other->durable.size = other->content.size = inode->durable.size;
        for (size_t place = 0; place < inode->durable.pages.size(); place++) {
            setPage(other->durable, place, inode->durable.pages[place]);
            setPage(other->content, place, inode->durable.pages[place]);
            copy->used += inode->durable.pages[place] ? pageSize : 0;
        }
        for (auto& [name, child] : inode->durableNames) {
            auto made = duplicate(duplicate, child);
            made->references = 2;
            other->names[name] = made;
            other->durableNames[name] = made;
        }
        return other;
    };
    copy->root = duplicate(duplicate, disk->root);
    return copy;
}

}  // namespace simulation

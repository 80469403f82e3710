// Open file descriptions and their readiness.
#include <errno.h>
#include <sys/epoll.h>

#include <algorithm>

#include "kernel.h"

namespace simulation {

int install(Process* process, Description* description) {
    description->process = process;
    auto& all = process->descriptions;
    auto free = std::find(all.begin(), all.end(), nullptr);
    if (free == all.end()) {
        all.push_back(description);
        return int(all.size()) - 1 + firstDescriptor;
    }
    *free = description;
    return int(free - all.begin()) + firstDescriptor;
}

Description* find(int descriptor) {
    if (!self || descriptor < firstDescriptor) return nullptr;
    auto& all = self->process->descriptions;
    size_t place = size_t(descriptor - firstDescriptor);
    return place < all.size() ? all[place] : nullptr;
}

void unref(Description* description) {
    if (--description->references > 0) return;
    for (auto selector : description->selectors) {
        auto& interests = selector->interests;
        interests.erase(
            std::remove_if(
                interests.begin(), interests.end(),
                [&](const Interest& interest) { return interest.description == description; }),
            interests.end());
    }
    description->selectors.clear();
    switch (description->kind) {
    case Description::file:
    case Description::directory:
        if (description->inode->lock == description) description->inode->lock = nullptr;
        unrefInode(description->inode);
        break;
    case Description::socket:
        // Sent bytes may still be in flight, and the peer has yet to be notified.
        return closeSocket(description);
    case Description::listener:
        if (description->machine) description->machine->listeners.erase(description->port);
        for (auto connection : description->accepted) unref(connection);
        return;
    case Description::selector:
        for (auto& interest : description->interests) {
            auto& selectors = interest.description->selectors;
            selectors.erase(std::remove(selectors.begin(), selectors.end(), description), selectors.end());
        }
        break;
    case Description::pipeInput:
    case Description::pipeOutput:
        if (auto other = description->peer) {
            other->peer = nullptr;
            other->isAtEnd = true;
            changed(other);
        }
        break;
    case Description::clock:
        // The timer may still have an event scheduled.
        description->arming++;
        return;
    case Description::counter:
    case Description::text: break;
    }
    destroy(description);
}

int closeDescriptor(Process* process, int descriptor) {
    size_t place = size_t(descriptor - firstDescriptor);
    auto& all = process->descriptions;
    if (place >= all.size() || !all[place]) {
        errno = EBADF;
        return -1;
    }
    auto description = all[place];
    all[place] = nullptr;
    unref(description);
    return 0;
}

static constexpr size_t sendLimit = 2 << 20;

uint32_t readiness(Description* it) {
    uint32_t ready = 0;
    switch (it->kind) {
    case Description::socket:
        if (it->error) return EPOLLIN | EPOLLOUT | EPOLLERR | EPOLLHUP | EPOLLRDHUP;
        if (!it->isConnected) return 0;
        if (it->taken < it->bytes.size() || it->isAtEnd) ready |= EPOLLIN;
        if (it->isAtEnd) ready |= EPOLLRDHUP;
        if (it->isAtEnd && it->hasSentEnd) ready |= EPOLLHUP;
        if (it->unsentBytes < sendLimit * 2 / 3) ready |= EPOLLOUT;
        return ready;
    case Description::listener: return it->accepted.empty() ? 0 : EPOLLIN;
    case Description::counter: return (it->count > 0 ? EPOLLIN : 0) | EPOLLOUT;
    case Description::clock: return it->count > 0 ? EPOLLIN : 0;
    case Description::pipeInput:
        if (it->taken < it->bytes.size()) ready |= EPOLLIN;
        if (it->isAtEnd) ready |= EPOLLHUP;
        return ready;
    case Description::pipeOutput: return it->isAtEnd ? EPOLLERR | EPOLLOUT : EPOLLOUT;
    case Description::selector:
    case Description::file:
    case Description::directory:
    case Description::text: return EPOLLIN | EPOLLOUT;
    }
    return ready;
}

void changed(Description* description) {
    description->changes++;
    wake(nullptr, description);
    for (auto selector : description->selectors) wake(nullptr, selector);
}

}  // namespace simulation

// The C library's functions for sockets, pipes, timers and polling.
#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdarg.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/timerfd.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>

#include "calls.h"

using namespace simulation;

static Description* make(Description::Kind kind, int flags) {
    auto description = simulation::make<Description>();
    description->kind = kind;
    description->flags = flags & O_NONBLOCK;
    return description;
}

// MARK: Addresses: machine N is 10.0.0.N

static Machine* machineOf(const sockaddr* address) {
    if (address->sa_family != AF_INET) return nullptr;
    auto number = ntohl(reinterpret_cast<const sockaddr_in*>(address)->sin_addr.s_addr);
    if (number >> 24 == 127 || number == 0) return self->process->machine;
    if (number >> 8 != 0x0a0000 || (number & 255) >= maxMachines) return nullptr;
    return &kernel->machines[number & 255];
}

static int tell(Machine* machine, int port, sockaddr* address, socklen_t* size) {
    sockaddr_in it{};
    it.sin_family = AF_INET;
    it.sin_port = htons(uint16_t(port));
    it.sin_addr.s_addr = machine ? htonl(0x0a000000 | uint32_t(machine->number)) : 0;
    if (address && size) {
        memcpy(address, &it, std::min<size_t>(*size, sizeof it));
        *size = sizeof it;
    }
    return 0;
}

// MARK: Sockets

SIMULATED int socket(int family, int type, int protocol) __THROW {
    if (!self) return REAL(socket)(family, type, protocol);
    if (family != AF_INET || (type & 15) != SOCK_STREAM) return failed(EAFNOSUPPORT);
    auto it = make(Description::socket, type);
    it->machine = self->process->machine;
    it->machineBoot = it->machine->boot;
    return install(self->process, it);
}

SIMULATED int bind(int descriptor, const sockaddr* address, socklen_t size) __THROW {
    auto it = find(descriptor);
    if (!it) return REAL(bind)(descriptor, address, size);
    int port = ntohs(reinterpret_cast<const sockaddr_in*>(address)->sin_port);
    if (port == 0) port = ++it->machine->lastPort;
    if (it->machine->listeners.count(port)) return failed(EADDRINUSE);
    it->port = port;
    return 0;
}

SIMULATED int listen(int descriptor, int backlog) __THROW {
    auto it = find(descriptor);
    if (!it) return REAL(listen)(descriptor, backlog);
    if (it->machine->listeners.count(it->port)) return failed(EADDRINUSE);
    it->kind = Description::listener;
    it->machine->listeners[it->port] = it;
    return 0;
}

SIMULATED int connect(int descriptor, const sockaddr* address, socklen_t size) {
    auto it = find(descriptor);
    if (!it) return REAL(connect)(descriptor, address, size);
    if (it->error) return failed(it->error);
    if (it->isConnected) return failed(EISCONN);
    if (it->isConnecting) return failed(EALREADY);
    it->peerMachine = machineOf(address);
    if (!it->peerMachine) return failed(ENETUNREACH);
    it->peerPort = ntohs(reinterpret_cast<const sockaddr_in*>(address)->sin_port);
    if (it->port == 0) it->port = ++it->machine->lastPort;
    it->isConnecting = true;
    add(kernel->now, Event::connect, it);
    if (it->flags & O_NONBLOCK) return failed(EINPROGRESS);
    while (it->isConnecting) wait(nullptr, it);
    return it->error ? failed(it->error) : 0;
}

SIMULATED int accept4(int descriptor, sockaddr* address, socklen_t* size, int flags) {
    auto it = find(descriptor);
    if (!it) return REAL(accept4)(descriptor, address, size, flags);
    while (it->accepted.empty()) {
        if (it->flags & O_NONBLOCK) return failed(EAGAIN);
        wait(nullptr, it);
    }
    auto connection = it->accepted.front();
    it->accepted.pop_front();
    connection->flags = flags & O_NONBLOCK;
    tell(connection->peerMachine, connection->peerPort, address, size);
    return install(self->process, connection);
}

SIMULATED int accept(int descriptor, sockaddr* address, socklen_t* size) {
    return find(descriptor) ? accept4(descriptor, address, size, 0) : REAL(accept)(descriptor, address, size);
}

SIMULATED int getsockname(int descriptor, sockaddr* address, socklen_t* size) __THROW {
    auto it = find(descriptor);
    return it ? tell(it->machine, it->port, address, size) : REAL(getsockname)(descriptor, address, size);
}

SIMULATED int getpeername(int descriptor, sockaddr* address, socklen_t* size) __THROW {
    auto it = find(descriptor);
    if (!it) return REAL(getpeername)(descriptor, address, size);
    return it->isConnected ? tell(it->peerMachine, it->peerPort, address, size) : failed(ENOTCONN);
}

SIMULATED int setsockopt(int descriptor, int level, int name, const void* value, socklen_t size) __THROW {
    return find(descriptor) ? 0 : REAL(setsockopt)(descriptor, level, name, value, size);
}

SIMULATED int getsockopt(int descriptor, int level, int name, void* value, socklen_t* size) __THROW {
    auto it = find(descriptor);
    if (!it) return REAL(getsockopt)(descriptor, level, name, value, size);
    memset(value, 0, *size);
    if (level == SOL_SOCKET && name == SO_ERROR) *static_cast<int*>(value) = it->error;
    return 0;
}

SIMULATED int shutdown(int descriptor, int how) __THROW {
    auto it = find(descriptor);
    if (!it) return REAL(shutdown)(descriptor, how);
    if (!it->isConnected) return failed(ENOTCONN);
    if (how != SHUT_RD) finish(it);
    if (how != SHUT_WR) it->isAtEnd = true;
    return 0;
}

// MARK: Pipes and event descriptors

SIMULATED int pipe2(int ends[2], int flags) __THROW {
    if (!self) return REAL(pipe2)(ends, flags);
    auto input = make(Description::pipeInput, flags), output = make(Description::pipeOutput, flags);
    input->peer = output;
    output->peer = input;
    ends[0] = install(self->process, input);
    ends[1] = install(self->process, output);
    return 0;
}

SIMULATED int pipe(int ends[2]) __THROW { return self ? pipe2(ends, 0) : REAL(pipe)(ends); }

SIMULATED int eventfd(unsigned start, int flags) __THROW {
    if (!self) return REAL(eventfd)(start, flags);
    auto it = make(Description::counter, flags);
    it->count = start;
    return install(self->process, it);
}

SIMULATED int eventfd_write(int descriptor, eventfd_t value) {
    auto it = find(descriptor);
    if (!it) return REAL(eventfd_write)(descriptor, value);
    it->count += value;
    changed(it);
    mayYield();
    return 0;
}

SIMULATED int eventfd_read(int descriptor, eventfd_t* value) {
    auto it = find(descriptor);
    if (!it) return REAL(eventfd_read)(descriptor, value);
    while (it->count == 0) {
        if (it->flags & O_NONBLOCK) return failed(EAGAIN);
        wait(nullptr, it);
    }
    *value = it->count;
    it->count = 0;
    return 0;
}

SIMULATED int timerfd_create(clockid_t clock, int flags) __THROW {
    if (!self) return REAL(timerfd_create)(clock, flags);
    auto it = make(Description::clock, flags);
    it->position = clock;
    return install(self->process, it);
}

SIMULATED int timerfd_settime(int descriptor, int flags, const itimerspec* time, itimerspec* old) __THROW {
    auto it = find(descriptor);
    if (!it) return REAL(timerfd_settime)(descriptor, flags, time, old);
    auto value = time->it_value.tv_sec * second + time->it_value.tv_nsec;
    it->interval = time->it_interval.tv_sec * second + time->it_interval.tv_nsec;
    it->count = 0;
    it->arming++;
    it->due = never;
    if (value == 0 || time->it_value.tv_sec > 4'000'000'000) return 0;
    if (flags & TFD_TIMER_ABSTIME) {
        timespec now;
        clock_gettime(clockid_t(it->position), &now);
        value -= now.tv_sec * second + now.tv_nsec;
    }
    it->due = kernel->now + std::max<int64_t>(value, 0);
    add(it->due, Event::timer, it, it->arming);
    return 0;
}

// MARK: Reading and writing

namespace simulation {
ssize_t readFile(Description* file, void* bytes, size_t count, off_t position);
ssize_t writeFile(Description* file, const void* bytes, size_t count, off_t position);
}  // namespace simulation

static ssize_t readFrom(Description* it, void* bytes, size_t count) {
    switch (it->kind) {
    case Description::socket: return receiveBytes(it, bytes, count);
    case Description::file: {
        auto result = readFile(it, bytes, count, it->position);
        if (result > 0) it->position += result;
        return result;
    }
    case Description::clock:
        while (it->count == 0) {
            if (it->flags & O_NONBLOCK) return failed(EAGAIN);
            wait(nullptr, it);
        }
        [[fallthrough]];
    case Description::counter: {
        eventfd_t value = it->count;
        if (it->count == 0) return failed(EAGAIN);
        it->count = 0;
        memcpy(bytes, &value, sizeof value);
        return sizeof value;
    }
    case Description::pipeInput:
        while (it->taken == it->bytes.size()) {
            if (it->isAtEnd) return 0;
            if (it->flags & O_NONBLOCK) return failed(EAGAIN);
            wait(nullptr, it);
        }
        [[fallthrough]];
    case Description::text:
        count = std::min(count, it->bytes.size() - it->taken);
        memcpy(bytes, it->bytes.data() + it->taken, count);
        it->taken += count;
        return ssize_t(count);
    default: return failed(EINVAL);
    }
}

static ssize_t writeTo(Description* it, const void* bytes, size_t count) {
    switch (it->kind) {
    case Description::socket: return sendBytes(it, bytes, count);
    case Description::file: {
        auto result = writeFile(it, bytes, count, it->position);
        if (result > 0) it->position += result;
        return result;
    }
    case Description::counter: {
        eventfd_t value;
        memcpy(&value, bytes, sizeof value);
        it->count += value;
        changed(it);
        return ssize_t(count);
    }
    case Description::pipeOutput:
        if (!it->peer) return failed(EPIPE);
        it->peer->bytes.append(static_cast<const char*>(bytes), count);
        changed(it->peer);
        return ssize_t(count);
    default: return failed(EINVAL);
    }
}

/// Captures a process's output. For a line that starts with `!`, the director runs before any other thread.
static ssize_t say(int descriptor, const void* bytes, size_t count) {
    String text(static_cast<const char*>(bytes), count);
    if (descriptor == 2) {
        self->process->errors.append(text);
        return ssize_t(count);
    }
    bool isUrgent = !text.empty() && text[0] == '!';
    kernel->remarks.push_back({kernel->now, self->process->id, std::move(text)});
    if (isUrgent) {
        wake(nullptr, kernel->director);
        if (kernel->director->state == Thread::ready) yield();
    }
    return ssize_t(count);
}

SIMULATED ssize_t read(int descriptor, void* bytes, size_t count) {
    auto it = find(descriptor);
    return it ? readFrom(it, bytes, count) : REAL(read)(descriptor, bytes, count);
}

SIMULATED ssize_t write(int descriptor, const void* bytes, size_t count) {
    if (self && (descriptor == 1 || descriptor == 2)) return say(descriptor, bytes, count);
    auto it = find(descriptor);
    return it ? writeTo(it, bytes, count) : REAL(write)(descriptor, bytes, count);
}

SIMULATED ssize_t writev(int descriptor, const iovec* parts, int count) {
    auto it = find(descriptor);
    if (!it) return REAL(writev)(descriptor, parts, count);
    ssize_t done = 0;
    for (int place = 0; place < count; place++) {
        if (parts[place].iov_len == 0) continue;
        auto result = writeTo(it, parts[place].iov_base, parts[place].iov_len);
        if (result < 0) return done > 0 ? done : result;
        done += result;
        if (size_t(result) < parts[place].iov_len) break;
    }
    return done;
}

SIMULATED ssize_t send(int descriptor, const void* bytes, size_t count, int flags) {
    auto it = find(descriptor);
    return it ? writeTo(it, bytes, count) : REAL(send)(descriptor, bytes, count, flags);
}

SIMULATED ssize_t recv(int descriptor, void* bytes, size_t count, int flags) {
    auto it = find(descriptor);
    return it ? readFrom(it, bytes, count) : REAL(recv)(descriptor, bytes, count, flags);
}

SIMULATED ssize_t sendmsg(int descriptor, const msghdr* message, int flags) {
    auto it = find(descriptor);
    if (!it) return REAL(sendmsg)(descriptor, message, flags);
    return writev(descriptor, message->msg_iov, int(message->msg_iovlen));
}

SIMULATED ssize_t sendfile(int target, int source, off_t* position, size_t count) __THROW {
    auto to = find(target), from = find(source);
    if (!to || !from) return REAL(sendfile)(target, source, position, count);
    char bytes[16384];
    ssize_t done = 0;
    while (size_t(done) < count) {
        auto part = readFile(from, bytes, std::min(sizeof bytes, count - size_t(done)), *position);
        if (part <= 0) return done > 0 ? done : part;
        auto sent = writeTo(to, bytes, size_t(part));
        if (sent < 0) return done > 0 ? done : sent;
        *position += sent;
        done += sent;
        if (sent < part) break;
    }
    return done;
}

SIMULATED int close(int descriptor) {
    if (!self || descriptor < firstDescriptor) return REAL(close)(descriptor);
    return closeDescriptor(self->process, descriptor);
}

SIMULATED int dup(int descriptor) __THROW {
    auto it = find(descriptor);
    if (!it) return REAL(dup)(descriptor);
    it->references++;
    return install(self->process, it);
}

SIMULATED int fcntl(int descriptor, int command, ...) {
    va_list list;
    va_start(list, command);
    long argument = va_arg(list, long);
    va_end(list);
    auto it = find(descriptor);
    if (!it) {
        using Function = int (*)(int, int, ...);
        static auto real = reinterpret_cast<Function>(dlsym(RTLD_NEXT, "fcntl"));
        return real(descriptor, command, argument);
    }
    switch (command) {
    case F_GETFL: return it->flags;
    case F_SETFL: it->flags = int(argument) & O_NONBLOCK; return 0;
    default: return 0;
    }
}
SIMULATED int fcntl64(int descriptor, int command, ...) __attribute__((alias("fcntl")));

SIMULATED int ioctl(int descriptor, unsigned long request, ...) __THROW {
    va_list list;
    va_start(list, request);
    auto argument = va_arg(list, void*);
    va_end(list);
    auto it = find(descriptor);
    if (!it) {
        using Function = int (*)(int, unsigned long, ...);
        static auto real = reinterpret_cast<Function>(dlsym(RTLD_NEXT, "ioctl"));
        return real(descriptor, request, argument);
    }
    if (request != FIONBIO) return failed(ENOTTY);
    it->flags = *static_cast<int*>(argument) ? it->flags | O_NONBLOCK : it->flags & ~O_NONBLOCK;
    return 0;
}

// MARK: Polling

SIMULATED int epoll_create1(int flags) __THROW {
    if (!self) return REAL(epoll_create1)(flags);
    return install(self->process, make(Description::selector, 0));
}

SIMULATED int epoll_create(int size) __THROW { return self ? epoll_create1(0) : REAL(epoll_create)(size); }

SIMULATED int epoll_ctl(int selector, int operation, int descriptor, epoll_event* event) __THROW {
    auto it = find(selector);
    if (!it) return REAL(epoll_ctl)(selector, operation, descriptor, event);
    auto target = find(descriptor);
    if (!target) return failed(EBADF);
    auto& interests = it->interests;
    auto found = std::find_if(interests.begin(), interests.end(), [&](auto& interest) {
        return interest.descriptor == descriptor && interest.description == target;
    });
    if (operation == EPOLL_CTL_ADD) {
        if (found != interests.end()) return failed(EEXIST);
        interests.push_back({descriptor, target, event->events, event->data.u64, 0});
        target->selectors.push_back(it);
    } else if (found == interests.end()) {
        return failed(ENOENT);
    } else if (operation == EPOLL_CTL_MOD) {
        found->events = event->events;
        found->data = event->data.u64;
        found->seen = 0;
    } else {
        interests.erase(found);
        auto& selectors = target->selectors;
        selectors.erase(std::find(selectors.begin(), selectors.end(), it));
        return 0;
    }
    wake(nullptr, it);
    return 0;
}

SIMULATED int epoll_wait(int selector, epoll_event* events, int limit, int timeout) {
    auto it = find(selector);
    if (!it) return REAL(epoll_wait)(selector, events, limit, timeout);
    auto end = timeout < 0 ? never : kernel->now + timeout * millisecond;
    while (true) {
        int count = 0;
        for (auto& interest : it->interests) {
            if (count == limit) break;
            uint32_t ready = readiness(interest.description) & (interest.events | EPOLLERR | EPOLLHUP);
            if ((interest.events & ~uint32_t(EPOLLONESHOT | EPOLLET)) == 0 || ready == 0) continue;
            if (interest.events & EPOLLET) {
                if (interest.seen == interest.description->changes) continue;
                interest.seen = interest.description->changes;
            }
            events[count].events = ready;
            events[count++].data.u64 = interest.data;
            if (interest.events & EPOLLONESHOT) interest.events = EPOLLONESHOT;
        }
        if (count > 0 || timeout == 0) return count;
        if (end <= kernel->now) return 0;
        wait(nullptr, it, end);
    }
}

SIMULATED int poll(pollfd* all, nfds_t count, int timeout) {
    bool isSimulated = false;
    for (nfds_t place = 0; place < count; place++) isSimulated |= find(all[place].fd) != nullptr;
    if (!isSimulated && (!self || count > 0)) return REAL(poll)(all, count, timeout);
    auto end = timeout < 0 ? never : kernel->now + timeout * millisecond;
    while (true) {
        int ready = 0;
        for (nfds_t place = 0; place < count; place++) {
            auto it = find(all[place].fd);
            if (!it) continue;
            // poll and epoll use the same event bits.
            all[place].revents = short(readiness(it) & (uint32_t(all[place].events) | EPOLLERR | EPOLLHUP));
            ready += all[place].revents != 0;
        }
        if (ready > 0 || timeout == 0 || end <= kernel->now) return ready;
        // Few programs use poll, and mostly with a single descriptor.
        if (count == 1) {
            wait(nullptr, find(all[0].fd), end);
        } else {
            sleepUntil(std::min(end, kernel->now + millisecond));
        }
    }
}

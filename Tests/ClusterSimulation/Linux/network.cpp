// TCP as applications see it: bytes arrive intact and in order, possibly late, or not at all.
#include <errno.h>

#include <algorithm>
#include <cstring>

#include "kernel.h"

namespace simulation {

static constexpr size_t sendLimit = 2 << 20, receiveLimit = 4 << 20, segmentSize = 64 << 10;
/// The timeouts for an unresponsive connection and for a connection attempt.
static constexpr int64_t connectionPatience = 924 * second, attemptPatience = 127 * second;

static int64_t delay(Machine* from, Machine* to) {
    if (from == to) return 10 * microsecond;
    return kernel->latency + int64_t(kernel->random.below(uint64_t(kernel->jitter) + 1))
        + kernel->paths[from->number][to->number].delay;
}

/// Whether a packet sent now is delivered.
static bool reaches(Machine* from, Machine* to) {
    if (!from->isOn || !to->isOn) return false;
    if (from == to) return true;
    auto& path = kernel->paths[from->number][to->number];
    return !path.isCut && !(path.loss > 0 && kernel->random.chance(path.loss));
}

/// Whether the socket's machine has gone down since the socket was created.
static bool isLost(Description* socket) {
    return !socket->machine->isOn || socket->machine->boot != socket->machineBoot;
}

static void fail(Description* socket, int error) {
    if (socket->error || isLost(socket)) return;
    socket->error = error;
    socket->isConnecting = false;
    socket->unsent.clear();
    socket->unsentBytes = 0;
    changed(socket);
}

static void transmitSoon(Description* socket, int64_t pause = 0) {
    if (socket->isTransmitting || socket->unsent.empty()) return;
    socket->isTransmitting = true;
    add(kernel->now + pause, Event::transmit, socket);
}

ssize_t sendBytes(Description* socket, const void* bytes, size_t count) {
    if (socket->error) {
        errno = socket->error == ECONNRESET && socket->hasSentEnd ? EPIPE : socket->error;
        return -1;
    }
    if (!socket->isConnected || socket->hasSentEnd) {
        errno = socket->hasSentEnd ? EPIPE : ENOTCONN;
        return -1;
    }
    while (socket->unsentBytes >= sendLimit) {
        if (socket->flags & 04000) {
            errno = EAGAIN;
            return -1;
        }
        wait(nullptr, socket);
        if (socket->error) return sendBytes(socket, bytes, count);
    }
    count = std::min(count, sendLimit - socket->unsentBytes);
    if (socket->unsent.empty() || socket->unsent.back().bytes.size() + count > segmentSize) {
        socket->unsent.emplace_back();
    }
    socket->unsent.back().bytes.append(static_cast<const char*>(bytes), count);
    socket->unsentBytes += count;
    transmitSoon(socket, microsecond);
    return ssize_t(count);
}

ssize_t receiveBytes(Description* socket, void* bytes, size_t count) {
    while (socket->taken == socket->bytes.size()) {
        if (socket->error) {
            errno = socket->error;
            return -1;
        }
        if (socket->isAtEnd) return 0;
        if (!socket->isConnected) {
            errno = ENOTCONN;
            return -1;
        }
        if (socket->flags & 04000) {
            errno = EAGAIN;
            return -1;
        }
        wait(nullptr, socket);
    }
    count = std::min(count, socket->bytes.size() - socket->taken);
    memcpy(bytes, socket->bytes.data() + socket->taken, count);
    socket->taken += count;
    if (socket->taken == socket->bytes.size()) {
        socket->bytes.clear();
        socket->taken = 0;
    }
    if (socket->peer) transmitSoon(socket->peer);
    return ssize_t(count);
}

void finish(Description* socket) {
    if (socket->hasSentEnd) return;
    socket->hasSentEnd = true;
    if (!socket->isConnected || socket->error) return;
    socket->unsent.emplace_back();
    socket->unsent.back().isEnd = true;
    transmitSoon(socket);
}

void closeSocket(Description* socket) {
    socket->isClosed = true;
    if (socket->isConnected && !socket->error && socket->taken < socket->bytes.size()) {
        // Closing with unread data resets the connection.
        socket->hasSentEnd = true;
        socket->unsent.emplace_back();
        socket->unsent.back().error = ECONNRESET;
        transmitSoon(socket);
    } else {
        finish(socket);
    }
    socket->bytes = String();
    socket->taken = 0;
}

static void transmit(Description* socket) {
    socket->isTransmitting = false;
    if (socket->unsent.empty() || socket->error || isLost(socket)) return;
    auto peer = socket->peer;
    if (!reaches(socket->machine, socket->peerMachine)) {
        if (socket->silentSince == 0) socket->silentSince = kernel->now;
        if (kernel->now - socket->silentSince > connectionPatience) return fail(socket, ETIMEDOUT);
        socket->pause = std::min(std::max(socket->pause * 2, 200 * millisecond), 120 * second);
        return transmitSoon(socket, socket->pause);
    }
    socket->pause = socket->silentSince = 0;
    while (!socket->unsent.empty()) {
        size_t waiting = peer->bytes.size() - peer->taken;
        for (auto& segment : socket->underWay) waiting += segment.bytes.size();
        // The receiver resumes delivery when its buffer has space.
        if (waiting >= receiveLimit && !peer->isClosed) return;
        auto arrival = std::max(
            socket->lastArrival + 1, kernel->now + delay(socket->machine, socket->peerMachine));
        arrival += int64_t(socket->unsent.front().bytes.size());
        socket->lastArrival = arrival;
        socket->underWay.push_back(std::move(socket->unsent.front()));
        socket->unsent.pop_front();
        add(arrival, Event::arrive, socket);
    }
}

static void arrive(Description* socket) {
    if (socket->underWay.empty()) return;
    auto segment = std::move(socket->underWay.front());
    socket->underWay.pop_front();
    auto peer = socket->peer;
    bool wasFull = socket->unsentBytes >= sendLimit * 2 / 3;
    socket->unsentBytes -= std::min(socket->unsentBytes, segment.bytes.size());
    if (wasFull && !socket->isClosed) changed(socket);
    if (!peer->machine->isOn) {
        // Retransmit until the peer's machine resets the connection.
        socket->unsentBytes += segment.bytes.size();
        socket->unsent.push_front(std::move(segment));
        return transmitSoon(socket, 200 * millisecond);
    }
    if (isLost(peer) || (peer->isClosed && !segment.bytes.empty())) return fail(socket, ECONNRESET);
    if (peer->isClosed || peer->error) return;
    peer->bytes.append(segment.bytes);
    if (segment.isEnd) peer->isAtEnd = true;
    if (segment.error) {
        fail(peer, segment.error);
    } else {
        changed(peer);
    }
}

static void connect(Description* socket) {
    if (socket->isClosed || !socket->isConnecting || isLost(socket)) return;
    auto from = socket->machine, to = socket->peerMachine;
    if (!reaches(from, to) || !reaches(to, from) || (to->dropsInbound && from != to)) {
        if (socket->silentSince == 0) socket->silentSince = kernel->now;
        if (kernel->now - socket->silentSince > attemptPatience) return fail(socket, ETIMEDOUT);
        socket->pause = std::max(socket->pause * 2, second);
        return add(kernel->now + socket->pause, Event::connect, socket);
    }
    add(kernel->now + delay(from, to) + delay(to, from), Event::connected, socket);
}

static void connected(Description* socket) {
    if (socket->isClosed || !socket->isConnecting || isLost(socket)) return;
    auto to = socket->peerMachine;
    if (!to->isOn) return add(kernel->now + second, Event::connect, socket);
    auto found = to->listeners.find(socket->peerPort);
    if (found == to->listeners.end()) return fail(socket, ECONNREFUSED);
    auto listener = found->second;
    auto other = make<Description>();
    other->kind = Description::socket;
    other->machine = to;
    other->machineBoot = to->boot;
    other->port = socket->peerPort;
    other->peerMachine = socket->machine;
    other->peerPort = socket->port;
    other->peer = socket;
    other->isConnected = true;
    socket->peer = other;
    socket->isConnecting = false;
    socket->isConnected = true;
    socket->pause = socket->silentSince = 0;
    listener->accepted.push_back(other);
    changed(listener);
    changed(socket);
}

void happen(const Event& event) {
    auto it = static_cast<Description*>(event.subject);
    switch (event.kind) {
    case Event::transmit: return transmit(it);
    case Event::arrive: return arrive(it);
    case Event::connect: return connect(it);
    case Event::connected: return connected(it);
    case Event::timer:
        if (it->arming != event.detail) return;
        it->count++;
        it->due = never;
        if (it->interval > 0) {
            it->due = kernel->now + it->interval;
            add(it->due, Event::timer, it, it->arming);
        }
        return changed(it);
    case Event::timeout: return;
    }
}

}  // namespace simulation

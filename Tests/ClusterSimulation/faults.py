"""Injects the faults of a plan, with one method per kind of fault."""

import errno
import json
import math
import random
import signal
from functools import partial

from cluster import TOPIC
from disks import segments
from plan import MACHINES, OPERATOR
from planted import IGNORED
from quorum import FOLDER, RESIGNATION

# By the `of` of a failed sync: substrings of the paths whose sync may fail.
SYNCED_PATHS = {None: [], "journal": ["/.journal"], "segment": [".log", "syncfs"]}


class Faults:
    def __init__(self, cluster, quorum):
        self.cluster, self.quorum, self.machines = cluster, quorum, cluster.machines
        self.is_over = False
        # Callbacks that end the active faults.
        self.remedies = []
        # By node: snapshots of its disks.
        self.saved = {}
        # By role name: the machine in that role.
        self.roles = {}
        # Each fault has its own random generator, so that removing other faults does not change it.
        self.chance = None

    def schedule(self):
        for fault in self.cluster.plan["faults"]:
            if fault["kind"] == "old disk":
                earlier = random.Random(fault["number"]).uniform(0, fault["at"])
                self.cluster.later(earlier, partial(self.save_disks, fault["node"]))
            self.cluster.later(fault["at"], partial(self.do_harm, fault))

    def do_harm(self, fault):
        if self.is_over:
            return
        # In a scene, roles are resolved once, at the first fault.
        if not self.roles or "scene" not in self.cluster.plan:
            self.roles = self.find_roles()
        fault = fault | {key: self.roles.get(fault[key], fault[key]) for key in ("node", "other")}
        self.cluster.report(f"FAULT {json.dumps(fault)}")
        self.chance = random.Random(fault["number"])
        getattr(self, "_" + fault["kind"].replace(" ", "_"))(fault, fault["node"], fault["for"])

    def find_roles(self):
        """Maps role names to machines: the leaders and followers of the quorum, partition 0 and the group."""
        cluster, metadata = self.cluster, self.quorum.metadata

        def leader(topic, number):
            partition = metadata.partition(topic, number)
            return partition.leader if partition and partition.leader >= 0 else cluster.brokers[0]

        def size(number):
            node = leader("__consumer_offsets", number)
            return sum(
                self.machines.library.fileSize(node, path.encode(), False)
                for disk in cluster.disks[node] for _, path in segments(
                    self.machines, node, f"/data/{disk}/__consumer_offsets-{number}", False))

        roles = {
            "active": self.quorum.leaders[max(self.quorum.leaders)], "leader": leader(TOPIC, 0),
            "coordinator": leader("__consumer_offsets", max((0, 1), key=size))}
        others = {
            "standby": [node for node in cluster.controllers if node != roles["active"]],
            "follower": [node for node in cluster.brokers if node != roles["leader"]],
            "member": [client.machine for client in cluster.running_clients("m")],
            "producer": [client.machine for client in cluster.running_clients("p")]}
        for name, machines in others.items():
            roles |= {f"{name} {number}": it for number, it in enumerate(machines, 1)}
        return roles

    def mend_after(self, time, remedy):
        def mend():
            if remedy in self.remedies:
                self.remedies.remove(remedy)
                remedy()

        self.remedies.append(remedy)
        self.cluster.later(time, mend)

    def end(self):
        self.is_over = True
        self.cluster.report("all faults end")
        while self.remedies:
            self.remedies.pop(0)()

    # Processes and machines

    def come_back(self, node, needs_power):
        if needs_power:
            self.machines.power_on(node)
        self.cluster.down.remove(node)
        self.cluster.start(node)

    def power_off(self, node, kept):
        self.cluster.down.add(node)
        self.machines.power_off(node, kept)
        if node in self.cluster.controllers:
            self.quorum.look_at(node)

    def _kill(self, fault, node, time):
        if node not in self.cluster.down:
            self.cluster.down.add(node)
            self.cluster.nodes[node].kill()
            self.mend_after(time, lambda: self.come_back(node, needs_power=False))

    def _power(self, fault, node, time):
        if node not in self.cluster.down:
            self.power_off(node, fault["kept"])
            self.mend_after(time, lambda: self.come_back(node, needs_power=True))

    def _blackout(self, fault, node, time):
        for node in self.cluster.nodes:
            self._power(fault, node, time * self.chance.uniform(0.5, 1.5))

    def _restart(self, fault, node, time):
        if not self.is_over and node not in self.cluster.unformatted:
            self.cluster.nodes[node].send(signal.SIGTERM)

    def _rolling(self, fault, node, time):
        for place, node in enumerate(self.cluster.nodes):
            self.cluster.later(2 * place, partial(self._restart, fault, node, 0))

    def pause(self, process, time):
        process.send(signal.SIGSTOP)
        self.cluster.disturb(process.machine, time)
        self.mend_after(time, lambda: process.send(signal.SIGCONT))

    def _pause(self, fault, node, time):
        self.pause([it for it in self.machines.processes if it.machine == node][-1], time)

    def _clock(self, fault, node, time):
        self.machines.set_clock(node, self.chance.choice([-3600, -1, 1, 3600]))

    # The network

    def _cut(self, fault, node, time, **how):
        def note(machine, until):
            self.cluster.cut_off[machine] = max(self.cluster.cut_off.get(machine, 0), until)

        groups = {"controllers": self.cluster.controllers, "brokers": self.cluster.brokers}
        others = groups.get(fault["other"], [fault["other"]])
        if "all" in fault["way"]:
            others = [*self.cluster.nodes, *range(OPERATOR, MACHINES)]
        ways = []
        if "from" not in fault["way"]:
            ways += [(other, node) for other in others if other != node]
        if "to" not in fault["way"]:
            ways += [(node, other) for other in others if other != node]
        for way in ways:
            self.machines.cut(*way, **how)
            # Peers cannot see a fully isolated machine close a connection until the partition heals.
            is_isolated = fault["way"] == "all" and way[1] == node and not how
            self.cluster.later(time if is_isolated else 0, partial(note, way[1], self.cluster.now + time))
        self.mend_after(time, lambda: [self.machines.mend(*way) for way in ways])

    def _unreachable(self, fault, node, time):
        """Restarts a broker behind a firewall that allows only outbound connections."""
        def open_port():
            self.machines.library.dropInbound(node, False)
            del self.cluster.unreachable[node]

        if node not in self.cluster.unreachable:
            self.machines.library.dropInbound(node, True)
            self.cluster.unreachable[node] = self.cluster.now
            self._kill(fault, node, 0.5)
            self.mend_after(time, open_port)

    def _loss(self, fault, node, time):
        self._cut(fault, node, time, loss=0.3)

    def _late(self, fault, node, time):
        self._cut(fault, node, time, delay=fault.get("delay", 0.3))

    # Disks

    def change_disk(self, node, time, **how):
        disk = self.chance.choice(self.cluster.disks[node])
        self.cluster.set_disk(node, disk, **how)
        self.cluster.disturb(node, time)
        self.mend_after(time, lambda: self.cluster.set_disk(node, disk))

    def _slow_disk(self, fault, node, time):
        self.change_disk(node, time, sync_time=fault.get("sync", 0.3))

    def _hung_disk(self, fault, node, time):
        self.change_disk(node, time, hung=True)

    def _full_disk(self, fault, node, time):
        self.change_disk(node, time, capacity=4096)

    def _failed_sync(self, fault, node, time):
        disk = self.chance.choice(self.cluster.disks[node])
        code = 0 if self.cluster.options.planted in IGNORED else errno.EIO
        self.machines.fail_syncs(node, disk, 1, code, SYNCED_PATHS[fault.get("of")])
        self.remedies.append(lambda: self.machines.fail_syncs(node, disk, 0, code))

    def _rot(self, fault, node, time):
        """Flips one bit of a file; at least half of the time, of a segment."""
        sizes = {
            path: size for disk in self.cluster.disks[node]
            for path in self.machines.files(node, f"/data/{disk}", True)
            if (size := self.machines.library.fileSize(node, path.encode(), True)) > 0
            and not path.endswith("/meta.properties")}
        logs = [path for path in sizes if path.endswith(".log")]
        path = self.chance.choice(self.chance.choice([logs, None]) or list(sizes))
        self.flip(node, path, self.chance.randrange(sizes[path]))

    def _rotten_end(self, fault, node, time):
        """Flips one bit in the last batch of a controller's log, which then looks like a torn write."""
        _, path = segments(self.machines, node, FOLDER, True)[-1]
        self.flip(node, path, len(self.machines.read(node, path, True).rstrip(b"\0")) - 1)

    def _rotten_start(self, fault, node, time):
        """Flips one bit in the first batch of a controller's log, which it must then refetch (R27)."""
        _, path = segments(self.machines, node, FOLDER, True)[0]
        self.flip(node, path, 70)

    def _rotten_frame(self, fault, node, time):
        """Cuts a broker's power, and flips one bit in a live frame of its journal."""
        if node in self.cluster.down:
            return
        self._power(fault, node, time)
        journal = self.cluster.journals[node, self.chance.choice(self.cluster.disks[node])]
        journal.refresh()
        if frames := sorted(journal.frames.values()):
            frame = self.chance.choice(frames)
            self.flip(node, journal.path, frame.file_offset + self.chance.randrange(frame.length))
            # S20: otherwise, this cannot be distinguished from a torn write.
            if any(it.durable_end > frame.position for it in frames if it is not frame):
                self.cluster.corrupt_journals.add(node)

    def _torn_write(self, fault, node, time):
        """Cuts the power during slow syncs, of which about half the sectors reach the disk."""
        self.change_disk(node, 0.4, sync_time=0.3)
        self.cluster.later(0.35, lambda: self.is_over or self._power(fault | {"kept": 0.5}, node, time))

    def flip(self, node, path, position):
        self.cluster.report(f"{path} on {node} is corrupted at {position}")
        self.machines.rot(node, path, position, self.chance.randrange(8))
        # The node may detect the corruption and truncate its log at any later time.
        self.cluster.destroyed[node] = math.inf

    def _empty_disk(self, fault, node, time):
        """Replaces some or all disks with empty ones, which are formatted with the original command."""
        cluster = self.cluster
        if node in cluster.down:
            return
        self.power_off(node, 0)
        disks = cluster.disks[node]
        for disk in self.chance.sample(disks, self.chance.randint(1, len(disks))):
            cluster.add_disk(node, disk)
        cluster.destroyed[node] = cluster.now
        if node in cluster.brokers:
            self.mend_after(time, lambda: self.come_back(node, needs_power=True))
        else:
            # The quorum assumes that this takes longer than a leader needs to resign.
            self.quorum.look_at(node)
            cluster.later(max(time, RESIGNATION), lambda: self.come_back(node, needs_power=True))

    def _new_disk(self, fault, node, time):
        """Replaces disks with empty ones; a controller also gets a new directory id (R16)."""
        if node in self.cluster.controllers and node not in self.cluster.down:
            self.cluster.directories[node] = bytes([100 + node] * 16)
        self._empty_disk(fault, node, time)

    def save_disks(self, node):
        self.saved[node] = {
            disk: self.machines.save_disk(node, disk) for disk in self.cluster.disks[node]}

    def _old_disk(self, fault, node, time):
        """Cuts the power and restores the disks from an earlier snapshot."""
        def restore():
            self.cluster.report(f"the disks of {node} are restored from a snapshot")
            self.cluster.destroyed[node] = self.cluster.now
            for disk, saved in self.saved[node].items():
                self.machines.restore_disk(node, disk, saved)
                self.cluster.set_disk(node, disk)
            self.come_back(node, needs_power=True)

        if node not in self.cluster.down:
            self.power_off(node, 0)
            self.mend_after(time, restore)

    # Clients

    def _member_added(self, fault, node, time):
        self.cluster.start_member()

    def _member_killed(self, fault, node, time):
        member = self.chance.choice(self.cluster.running_clients("m"))
        member.kill()
        self.cluster.history.ended(member.name)
        self.cluster.start_member()

    def _member_frozen(self, fault, node, time):
        """Suspends a member permanently, leaving its connections open."""
        member = self.chance.choice(self.cluster.running_clients("m"))
        member.send(signal.SIGSTOP)
        self.cluster.disturb(member.machine, math.inf)
        self.cluster.start_member()

    def _client_paused(self, fault, node, time):
        self.pause(self.chance.choice(self.cluster.running_clients()), time)

    def _client_cut(self, fault, node, time):
        self._cut(fault, self.chance.choice(self.cluster.running_clients()).machine, time)

    # Concurrent operator commands

    def begin_command(self, *arguments):
        """Starts a command that is killed when the faults end."""
        command = self.cluster.begin_command(*arguments)
        self.remedies.append(command.kill)
        return command

    def _topic_made(self, fault, node, time):
        name = f"more-{len(self.cluster.creations)}"
        self.cluster.creations[name] = self.begin_command("topic", "create", name)

    def _topic_deleted(self, fault, node, time):
        for name, command in self.cluster.creations.items():
            if command.exit_code == 0 and name not in self.cluster.deletions:
                self.cluster.deletions[name] = self.begin_command("topic", "delete", name)
                return
        self._topic_made(fault, node, time)

    def _topic_recreated(self, fault, node, time):
        """Creates a topic, writes to it, deletes it, and then creates it and writes to it again."""
        cluster, topic = self.cluster, f"again-{fault['number']}"

        def produce(name):
            producer = cluster.begin_client(
                OPERATOR, name, "produce", topic=topic, partitions=1, size=100, pause=20, patience=3600, count=10)
            self.remedies.append(producer.kill)
            return producer

        def steps():
            yield self.begin_command("topic", "create", topic)
            yield produce("old")
            yield self.begin_command("topic", "delete", topic)
            yield self.begin_command("topic", "create", topic)
            cluster.recreations[topic] = produce("new")

        def advance(steps, process):
            if process and process.exit_code is None:
                cluster.later(0.05, lambda: advance(steps, process))
            elif not self.is_over and not (process and process.exit_code) and (process := next(steps, None)):
                advance(steps, process)

        advance(steps(), None)

    def _moved(self, fault, node, time):
        brokers = ",".join(map(str, self.chance.sample(self.cluster.brokers, 3)))
        self.begin_command("partition", "reassign", TOPIC, "--no-wait", "--to", brokers)

    def _log_moved(self, fault, node, time):
        if self.cluster.plan["directories"] < 2:
            return
        number = self.chance.randrange(self.cluster.plan["partitions"])
        node = self.chance.choice(self.quorum.metadata.partition(TOPIC, number).replicas)
        is_on_first = f"{TOPIC}-{number}/" in self.machines.names(node, "/data/a")
        self.begin_command(
            "topic", "move-log", TOPIC, "--partition", number, "--broker", node, "--no-wait",
            "--to", "/data/b" if is_on_first else "/data/a",
            *self.chance.choice([[], ["--bytes-per-second", 500_000]]))

    def _voter_changed(self, fault, node, time):
        """Removes a voter or adds an observer as a voter; with `force`, even without a live majority."""
        force = ["--force"] if fault.get("force") else []
        if node in self.quorum.committed.voters:
            command = self.begin_command("quorum", "remove-voter", node, *force)
            self.cluster.removals[command] = node, self.quorum.committed.end
        else:
            self.begin_command("quorum", "add-voter", self.cluster.voter(node), *force)

    def _unsafe_removal(self, fault, node, time):
        """R25: one of three voters dies, and five seconds later the operator removes another one."""
        cluster, voters = self.cluster, self.quorum.newest.voters
        standbys = [it for it in sorted(voters) if it != self.quorum.leaders[max(self.quorum.leaders)]]
        if len(voters) != 3 or len(standbys) != 2 or standbys[0] in cluster.down:
            return
        dead, other = standbys
        self._kill(fault, dead, time)

        def remove():
            if not self.is_over and self.quorum.newest.voters == voters:
                judge(self.begin_command("quorum", "remove-voter", other))

        def judge(command):
            if dead in cluster.down and self.quorum.newest.voters.keys() == voters.keys() - {other}:
                cluster.fail("R25", f"voter {other} was removed while voter {dead} was down")
            if dead in cluster.down and command.exit_code is None:
                cluster.later(0.1, lambda: judge(command))

        cluster.later(5, remove)

    def _unsafe_command(self, fault, node, time):
        """Kills a broker, then runs commands that assume it is alive or that another broker died."""
        self._kill(fault, node, time)
        others = [it for it in self.cluster.brokers if it != node]
        target = ",".join(map(str, [node, *self.chance.sample(others, 2)]))
        for command in (("cluster", "unregister", self.chance.choice(others)), ("partition", "elect"),
                        ("partition", "reassign", TOPIC, "--no-wait", "--to", target)):
            self.cluster.later(self.chance.uniform(1, 5), lambda it=command: self.is_over or self.begin_command(*it))

    def _handed_over(self, fault, node, time):
        self.begin_command("quorum", "transfer")

"""The cluster of one run: its clock, nodes, clients and operator commands."""

import base64
import heapq
import math
import sys
from pathlib import Path

from history import SESSION, History
from journal import Journal
from machines import Machines
from plan import FIRST_BROKER, MACHINES, OPERATOR
from planted import FORGOTTEN

TOPIC = "work"
# Topics for runs with short timers: one compacted, one with retention.
TABLE, RECENT = "table", "recent"


class RuleBroken(Exception):
    """Ends a run at the first invariant violation, since later results would be meaningless."""


class Cluster:
    def __init__(self, plan, options, write):
        self.plan, self.options, self.write = plan, options, write
        self.machines = Machines(options.machines, plan["seed"], options.trace, options.core)
        self.machines.set_chances(plan["preemption"], plan["latency"], plan["jitter"])
        self.timers = plan.get("timers")
        self.history = History(forgets_producers=bool(self.timers) and self.timers["producer ids"] < 3600)
        self.history.undisturbed = lambda name: self.is_undisturbed(self.clients[name].machine, 1)
        self.history.was_cut_off = lambda name: self.now < self.cut_off.get(self.clients[name].machine, -math.inf) + SESSION
        self.actions, self.action_count = [], 0
        # Called whenever the director runs, with each new line of client output split into words.
        self.watch = lambda lines: None
        self.controllers = list(range(1, plan["controllers"] + 1))
        self.brokers = list(range(FIRST_BROKER, FIRST_BROKER + plan["brokers"]))
        self.disks = {node: ["a"] for node in self.controllers}
        self.disks |= {node: ["a", "b"][:plan["directories"]] for node in self.brokers}
        self.journals = {
            (node, disk): Journal(self.machines, node, disk) for node in self.brokers for disk in self.disks[node]}
        # By controller: its initial and current metadata directory id.
        self.first_voters = {node: bytes([node] * 16) for node in self.controllers}
        self.directories = dict(self.first_voters)
        # Processes: by node id, by client name, and by the topic that they create or delete.
        self.nodes, self.clients, self.creations, self.deletions = {}, {}, {}, {}
        # Unchecked remove-voter commands, each with the voter and the metadata end offset when it started.
        self.removals = {}
        # Nodes that are held down, waiting for an automatic restart, or unformatted.
        self.down, self.restarting, self.unformatted = set(), set(), set()
        # By broker: since when inbound connections are dropped.
        self.unreachable = {}
        # By machine: until when it may be stalled.
        self.disturbed = {}
        # By machine: until when packets to it may be lost or delayed.
        self.cut_off = {}
        # By node: until when it may lose durable data.
        self.destroyed = {}
        # Brokers that must report a corrupt journal.
        self.corrupt_journals = set()
        # By recreated topic: the producer that writes to the new topic.
        self.recreations = {}
        self.environment = [f"MILLRACE_TEST_BROKEN_RULE={options.planted}"] if options.planted else []

    def report(self, text):
        self.write(f"{self.now:.6f} {text}")

    def fail(self, rule, text):
        self.report(f"BROKEN {rule}: {text}")
        self.history.break_rule(rule, text)
        raise RuleBroken

    # Time

    @property
    def now(self):
        return self.machines.now

    def later(self, seconds, action):
        self.action_count += 1
        heapq.heappush(self.actions, (self.now + seconds, self.action_count, action))

    def wait(self, seconds):
        """Advances time, running scheduled actions as they become due."""
        until = self.now + seconds
        while (now := self.now) < until:
            while self.actions and self.actions[0][0] <= now:
                heapq.heappop(self.actions)[2]()
            limit = min(until, self.actions[0][0]) if self.actions else until
            self.machines.run(max(0.000001, limit - now))
            self.listen()

    def wait_until(self, condition, patience, step=0.05):
        """Returns whether the condition became true before the timeout."""
        end = self.now + patience
        while not condition():
            if self.now > end:
                return False
            self.wait(step)
        return True

    def listen(self):
        lines = []
        for time, process, line in self.machines.lines():
            if process.name in self.clients:
                self.write(f"{time:.6f} {process.name}: {line}")
                line = line.removeprefix("!")
                self.history.hear(time, process.name, line)
                lines.append(line.split(" "))
        if self.history.violations:
            raise RuleBroken
        self.watch(lines)

    def disturb(self, machine, seconds):
        self.disturbed[machine] = max(self.disturbed.get(machine, 0), self.now + seconds)

    def is_undisturbed(self, machine, seconds):
        return self.now > self.disturbed.get(machine, -math.inf) + seconds

    # Nodes

    def role(self, node):
        return "controller" if node in self.controllers else "broker"

    def settings(self, node):
        settings = {
            "node.id": node, "process.roles": self.role(node),
            "listeners": f"PLAINTEXT://{address(node)}",
            "controller.quorum.bootstrap.servers": ",".join(map(address, self.controllers)),
            "log.dirs": ",".join(f"/data/{disk}" for disk in self.disks[node]),
            "metadata.log.max.snapshot.interval.ms": self.plan["snapshots"] * 1000,
            "broker.stabilization.ms": 2000,
        }
        if any(fault["kind"] == "old disk" for fault in self.plan["faults"]):
            # The other replicas may be down for longer than the default wait.
            settings["eligible.leader.wait.ms"] = 3_600_000
        if node in self.brokers:
            settings |= {
                "num.network.threads": 2, "log.segment.bytes": self.plan["segment"],
                "message.max.bytes": 65536,
                "offsets.topic.num.partitions": 2, "broker.rack": f"rack-{node % 2}",
            }
        if node in self.brokers and "journal" in self.plan:
            settings["log.journal.bytes"] = self.plan["journal"]
        if node in self.brokers and self.timers:
            settings |= {
                "producer.id.expiration.ms": self.milliseconds("producer ids"),
                "transactional.id.expiration.ms": self.milliseconds("transactional ids"),
                "offsets.retention.minutes": 1, "offsets.retention.check.interval.ms": 1000,
                "log.retention.check.interval.ms": 500, "log.segment.delete.delay.ms": 100,
                "log.cleaner.backoff.ms": 500, "log.cleaner.dedupe.buffer.size": 1 << 20,
                "offsets.topic.segment.bytes": 1024,
            }
        return [part for key, value in settings.items() for part in ("--set", f"{key}={value}")]

    def milliseconds(self, timer):
        return round(self.timers[timer] * 1000)

    def format_command(self, node):
        command = ["storage", "format", "--cluster-id", "simulated", "--ignore-formatted"]
        if node in self.brokers:
            return command
        if self.directories[node] != self.first_voters[node]:
            directory = id_text(self.directories[node])
            return [*command, "--no-initial-controllers", "--directory-id", directory]
        voters = [
            f"{voter}@{address(voter)}:{id_text(directory)}"
            for voter, directory in self.first_voters.items()]
        return [*command, "--initial-controllers", ",".join(voters)]

    def set_up(self):
        for node, disks in self.disks.items():
            for disk in disks:
                self.add_disk(node, disk)
            self.start(node)
        if not self.finish(self.nodes.values(), 10):
            self.fail("run", "; ".join(process.messages() for process in self.nodes.values()))
        forgotten = "\n".join(FORGOTTEN.get(self.options.planted, []))
        for node, disks in self.disks.items():
            for disk in disks:
                self.machines.library.forgetSyncs(node, disk.encode(), forgotten.encode())
        self.supervise()
        if not self.wait_until(
                lambda: all("is ready" in " ".join(it.said) for it in self.nodes.values()), 60):
            self.fail("wedge", "the cluster did not start")
        if self.command("topic", "create", TOPIC, "--partitions", self.plan["partitions"]) is None:
            self.fail("wedge", "the new cluster failed to create a topic")
        commands = []
        if self.plan.get("once"):
            commands += [
                "topic create effects --partitions 2", "group configure queue --lock-ms 3000 --max-deliveries 1000"]
        if self.timers:
            commands += [
                f"topic create {TABLE} --config cleanup.policy=compact --config segment.ms=300 "
                + " ".join(f"--config {it}" for it in self.compaction_configs()),
                f"topic create {RECENT} --config segment.ms=300 --config retention.ms={self.milliseconds('retention')}"]
        for command in commands:
            if self.command(*command.split()) is None:
                self.fail("wedge", f"the new cluster rejected: {command}")

    def compaction_configs(self):
        return [f"delete.retention.ms={self.milliseconds('tombstones')}", "min.cleanable.dirty.ratio=0.01"]

    def shorten_internal_timers(self, topics, done=frozenset()):
        """Applies the short timers to each internal topic soon after it is created."""
        new = {name for name in topics() if name.startswith("__")} - done
        for name in sorted(new):
            self.begin_command("topic", "alter", name, *(f"--set={it}" for it in self.compaction_configs()))
        self.later(0.5, lambda: self.shorten_internal_timers(topics, done | new))

    def add_disk(self, node, disk):
        """Gives the node an empty disk, replacing any disk of that name."""
        self.machines.add_disk(node, disk)
        self.set_disk(node, disk)
        self.unformatted.add(node)
        if node in self.controllers:
            self.machines.library.watchDisk(node, disk.encode())

    def set_disk(self, node, disk, **more):
        self.machines.set_disk(
            node, disk, **({"sync_time": self.plan["sync"], "cold": self.plan["cold"]} | more))

    def start(self, node):
        """Starts the node, formatting its disks first if necessary."""
        self.restarting.discard(node)
        if node in self.down or node in self.nodes and self.nodes[node].exit_code is None:
            return
        command = self.format_command(node) if node in self.unformatted else [self.role(node)]
        self.report(f"{command[0]} {node} starts")
        self.nodes[node] = self.machines.start(
            node, f"{command[0]} {node}", [self.options.millrace, *command, *self.settings(node)],
            self.environment)

    def supervise(self):
        """Restarts nodes that have exited, as a service manager would, and reports traps."""
        for process in [*self.nodes.values(), *self.clients.values()]:
            # 137 and 143 result from the director's own SIGKILL and SIGTERM.
            if (code := process.exit_code) not in (None, 0, 1, 137, 143):
                self.fail(
                    "trap", f"{process.name} ended with {code}: {process.messages().strip()[-600:]}")
        for node, process in self.nodes.items():
            if process.exit_code is None or node in self.down or node in self.restarting:
                continue
            if node in self.unformatted and process.exit_code == 0:
                self.unformatted.remove(node)
                self.start(node)
                continue
            self.restarting.add(node)
            self.report(
                f"{process.name} exited ({process.exit_code}):"
                f" {process.messages().strip().splitlines()[-1:]}")
            self.later(1, lambda node=node: self.start(node))
        self.later(0.1, self.supervise)

    # Operator commands

    def finish(self, processes, patience):
        """Waits for the processes to exit; returns whether all succeeded before the timeout."""
        self.wait_until(lambda: all(it.exit_code is not None for it in processes), patience)
        return all(process.exit_code == 0 for process in processes)

    def begin_command(self, *arguments):
        arguments = [str(argument) for argument in arguments]
        return self.machines.start(
            OPERATOR, " ".join(arguments),
            [self.options.millrace, *arguments, "--bootstrap", self.bootstrap()])

    def command(self, *arguments, patience=60):
        """Runs a `millrace` command; returns its output, or None if it failed."""
        process = self.begin_command(*arguments)
        if self.finish([process], patience):
            return "\n".join(process.said)
        self.report(f"{process.name}: {process.messages()}")
        process.kill()
        return None

    def bootstrap(self):
        return ",".join(map(address, self.brokers))

    def voter(self, node):
        """Formats the controller as an argument of `quorum add-voter`."""
        return f"{node}@{address(node)}/{id_text(self.directories[node])}"

    # Clients

    def start_client(self, name, role, **values):
        machine = min(OPERATOR + 1 + len(self.clients), MACHINES - 1)
        self.clients[name] = self.begin_client(machine, name, role, **values)

    def begin_client(self, machine, name, role, **values):
        """Starts a client that is not part of the history."""
        values = {"name": name, "bootstrap": self.bootstrap(), "topic": TOPIC, **values}
        return self.machines.start(
            machine, name, [self.options.client, role, *[f"{key}={value}" for key, value in values.items()]],
            self.environment)

    def start_kafka_client(self, name, role):
        script = str(Path(__file__).with_name("kafka_client.py"))
        self.clients[name] = self.machines.start(
            min(OPERATOR + 1 + len(self.clients), MACHINES - 1), name,
            [sys.executable, "-SB", script, role, name, self.bootstrap(), str(self.plan["seconds"])],
            ["PYTHONHASHSEED=0"])

    def start_member(self):
        self.start_client(f"m{len(self.clients)}", "member", group="group", session=SESSION)

    def start_clients(self):
        plan = self.plan
        for number in range(plan["producers"]):
            self.start_client(
                f"p{number}", "produce", partitions=plan["partitions"], size=plan["size"],
                pause=plan["pause"], patience=3600,
                count=int(plan["seconds"] * 1000 / plan["pause"]))
        for _ in range(plan["members"]):
            self.start_member()
        for number in range(plan["readers"]):
            self.start_client(f"r{number}", "read", partitions=plan["partitions"], rack="rack-0")
        for number in range(2 if plan.get("once") else 0):
            self.start_client(f"x{number}", "transform")
            self.start_client(f"w{number}", "work")
        if self.timers:
            self.start_kafka_client("kt", "table")
            self.start_kafka_client("ki", "idle")

    def running_clients(self, prefix=""):
        return [
            client for name, client in self.clients.items()
            if name.startswith(prefix) and client.exit_code is None]


def address(node):
    return f"10.0.0.{node}:{9093 if node < FIRST_BROKER else 9092}"


def id_text(identifier):
    return base64.urlsafe_b64encode(identifier).decode().rstrip("=")

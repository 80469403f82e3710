// The dialog that resets a consumer group's offsets, with a preview of the records replayed or skipped.

import { change, checkResults, command, inParallel } from "./api.js";
import { openChangeDialog } from "./dialogs.js";
import { clock, count, number, parseTime, plural, portableTime, ranges, sum } from "./format.js";
import { field, h, table } from "./view.js";

const strategies = [
  ["time", "Timestamp"],
  ["earliest", "Earliest offset"],
  ["latest", "Latest offset"],
  ["shift", "Shift by a number of records"],
];

/** Computes the new offset in one partition, and the timestamp of the record at that offset. */
async function moveOf(page, state, { strategy, time, shift }) {
  const { topic, partition, error } = state;
  if (error) throw new Error(`Partition ${partition} of ${topic} is unavailable: ${error}`);
  const [start, end] = [number(state.logStartOffset), number(state.highWatermark)];
  const within = (offset) => Math.max(start, Math.min(end, number(offset)));
  const find = (position) => page.call("Broker/ListOffsets", { topic, partition, ...position });
  const from = within(state.committedOffset ?? start);
  let to = strategy === "earliest" ? start : end;
  if (strategy === "shift") to = within(from + shift);
  if (strategy === "time") to = within((await find({ timestamp: time })).offset ?? end);
  const since = to < from ? number((await find({ atOffset: to })).timestamp) : undefined;
  return { topic, partition, from, to, since, committed: number(state.committedOffset) };
}

function summaryOf(moves) {
  const replayed = sum(moves, ({ from, to }) => Math.max(0, from - to));
  const skipped = sum(moves, ({ from, to }) => Math.max(0, to - from));
  const since = Math.min(...moves.map((move) => move.since).filter(Boolean));
  const parts = [
    replayed > 0 &&
      `Replays ${plural(replayed, "record")}${since < Infinity ? ` since ${clock(since, "minute")}` : ""}.`,
    skipped > 0 && `Skips ${plural(skipped, "record")} that the group has not consumed.`,
  ];
  return parts.filter(Boolean).join(" ") || "No records are replayed or skipped.";
}

/** `describe` loads the group's current state, so that the preview does not depend on stale page data. */
export function resetOffsets(page, { name, partitions }, describe) {
  const topics = [...new Set(partitions.map(({ topic }) => topic))];
  const isChosen = (topic) => (state) => state.committedOffset !== undefined && (!topic || state.topic === topic);
  openChangeDialog(page, {
    title: `Reset the offsets of ${name}`,
    action: "Reset offsets",
    isDangerous: true,
    fields: ({ strategy = "time" }) =>
      h(
        "div.fields",
        field("Reset to", "strategy", { options: strategies }),
        strategy === "time" && field("Time", "time", { value: "-1h", hint: "-1h, 14:02 or 2026-12-19 18:30" }),
        strategy === "shift" &&
          field("Records", "shift", { type: "number", value: -100, hint: "Per partition. A negative value rewinds." }),
        topics.length > 1 &&
          field("Topic", "topic", { options: [["", "All topics"], ...topics.map((topic) => [topic])] }),
      ),
    command: ({ strategy = "time", time = "-1h", shift = "-100", topic }) =>
      command("group reset-offsets", [name], {
        topic: topic && `${topic}:${ranges(partitions.filter(isChosen(topic)).map((state) => state.partition))}`,
        "to-earliest": strategy === "earliest",
        "to-latest": strategy === "latest",
        "to-time": strategy === "time" && portableTime(time),
        "shift-by": strategy === "shift" && shift,
      }),
    async preview({ strategy, time = "-1h", shift = "-100", topic }) {
      const target = { strategy, time: strategy === "time" && parseTime(time), shift: Math.trunc(number(shift)) };
      const group = await describe();
      const moves = await inParallel(group.partitions.filter(isChosen(topic)), (state) => moveOf(page, state, target));
      const changed = moves.filter(({ committed, to }) => committed !== to);
      return {
        moves,
        isIncomplete: group.members.length > 0 || changed.length === 0,
        text: [
          h("p", h("strong", summaryOf(moves))),
          group.members.length > 0 &&
            h(
              "p",
              `Offsets can be reset only while the group is empty. Stop its ${plural(group.members.length, "member")} first.`,
            ),
          changed.length > 0 &&
            h(
              "details.more",
              h("summary", plural(changed.length, "partition")),
              table(
                [
                  ["Partition", (move) => `${move.topic} · ${move.partition}`, "text"],
                  ["From", ({ committed }) => committed, "number"],
                  ["To", ({ to }) => to, "number"],
                  ["Records", ({ from, to }) => (to > from ? "+" : "") + count(to - from), "number"],
                ],
                changed.slice(0, 200),
              ),
            ),
        ],
      };
    },
    async perform(_, { moves }) {
      // A consumer may have joined, committed and left while the dialog was open.
      const { members, partitions: states } = await describe();
      const committed = new Map(states.map((state) => [`${state.topic}/${state.partition}`, state.committedOffset]));
      const hasMoved = moves.some(
        (move) => Number(committed.get(`${move.topic}/${move.partition}`)) !== move.committed,
      );
      if (hasMoved || members.length > 0) return undefined;
      const offsets = moves.map(({ topic, partition, to }) => ({ topic, partition, offset: to }));
      for (let first = 0; first < offsets.length; first += 500) {
        checkResults(await change("Groups/CommitOffsets", { group: name, offsets: offsets.slice(first, first + 500) }));
      }
      return `Reset the offsets of ${name}`;
    },
  });
}

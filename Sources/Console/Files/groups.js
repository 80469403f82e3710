// Consumer groups: the list of all, with the queues, and the page of one.

import { change, command, inParallel } from "./api.js";
import { chart, historyOf, remember, sparkline } from "./charts.js";
import { askForChange } from "./dialogs.js";
import { byName, clock, count, duration, largest, number, plural, ranges, sum } from "./format.js";
import { queueTable } from "./queues.js";
import { readRecord, snippet } from "./record.js";
import { resetOffsets } from "./reset.js";
import {
  badge,
  button,
  card,
  commands,
  empty,
  faint,
  figures,
  filterBox,
  h,
  heading,
  link,
  matchesFilter,
  note,
  paged,
  table,
  when,
} from "./view.js";

/** A group with its lag, which is the longest that a record has waited. Each call adds to the history of that lag. */
export async function describeGroup(page, name) {
  const {
    members = [],
    partitions = [],
    ...rest
  } = await page.call("Groups/DescribeGroup", { group: name, withLag: true });
  const lagMs = largest(partitions, (partition) => partition.lagMs);
  const isPartial = partitions.some((partition) => partition.error);
  if (!isPartial) remember(`lag ${name}`, { lagMs });
  return { ...rest, name, members, partitions, lagMs, isPartial, lag: sum(partitions, (partition) => partition.lag) };
}

/** Describes groups, and leaves out those that were deleted meanwhile or can't be described now. */
async function describeGroups(page, summaries) {
  return (await inParallel(summaries, ({ group }) => describeGroup(page, group).catch(() => undefined))).filter(
    Boolean,
  );
}

export const describeAllGroups = async (page) =>
  describeGroups(page, (await page.call("Groups/ListGroups")).groups ?? []);

const states = {
  GROUP_STATE_EMPTY: ["plain", "no members"],
  GROUP_STATE_ASSIGNING: ["warn", "assigning"],
  GROUP_STATE_RECONCILING: ["warn", "reconciling"],
  GROUP_STATE_STABLE: ["good", "stable"],
};
const stateBadge = ({ state }) => badge(...(states[state] ?? ["plain", "unknown"]));

/** The tone and the words for where a group's lag has gone in the last minute. */
function trendOf({ name, lagMs, isPartial, members }) {
  if (isPartial) return ["warn", "partly unknown"];
  if (lagMs === 0) return ["good", "up to date"];
  // A group that commits every few seconds, as most do, is always that far behind.
  if (lagMs < 10000 && members.length > 0) return ["good", "keeps up"];
  const recent = historyOf(`lag ${name}`).filter(({ time }) => time > Date.now() - 60000);
  const span = recent.at(-1)?.time - recent[0]?.time;
  if (!(span > 2000)) return ["plain", "measuring…"];
  const slope = (lagMs - recent[0].lagMs) / span;
  if (slope > 0.15) return ["warn", "falls behind"];
  return slope < -0.15 ? ["good", "catches up"] : ["plain", "steady"];
}

export function groupsPage(page) {
  const shownOf = (groups) =>
    paged(
      page,
      groups.filter(({ group }) => matchesFilter(page, group)),
    );
  const described = new Map();
  const source = page.poll(async () => {
    const { groups = [], missingPartitions } = await page.call("Groups/ListGroups");
    groups.sort((a, b) => byName(a.group, b.group));
    // Only the groups that are in sight are asked for their lag.
    const found = await describeGroups(page, shownOf(groups).rows);
    described.clear();
    found.forEach((group) => described.set(group.name, group));
    return { groups, missingPartitions };
  });
  const queues = page.poll(async () => (await page.call("Queues/List")).groups ?? [], 5000);

  function list({ groups, missingPartitions }) {
    const { rows, pager } = shownOf(groups);
    const known =
      (cell) =>
      ({ group }) =>
        described.has(group) ? cell(described.get(group)) : faint("–");
    const trend = (group) => {
      const [tone, words] = trendOf(group);
      return h(
        "div.trend",
        sparkline(historyOf(`lag ${group.name}`), "lagMs", tone, 10000),
        h("span.toned.small", { class: tone }, words),
      );
    };
    return [
      missingPartitions &&
        h("div.above", note("warn", h("p", "Some coordinators do not answer, so groups may be missing here."))),
      groups.length === 0 &&
        empty("No consumer groups yet", "A group appears when a consumer reads as a member of it."),
      groups.length > 0 && rows.length === 0 && empty("No group has such a name"),
      rows.length > 0 &&
        table(
          [
            ["Group", ({ group }) => link(["groups", group], group), "name"],
            ["State", stateBadge, "optional"],
            ["Members", ({ members }) => count(members), "number optional"],
            ["Records behind", known(({ lag }) => count(lag)), "number optional"],
            ["Lag", known(({ lagMs }) => h("strong", duration(lagMs))), "number"],
            ["Trend", known(trend), "wide"],
          ],
          rows,
          ({ group }) => group,
        ),
      pager,
    ];
  }

  let timer;
  page.onQuery = () => (clearTimeout(timer), (timer = setTimeout(page.refresh, 250)));

  return () => [
    heading("Groups", {
      below: "Lag is how long the oldest unread record has waited.",
      actions: filterBox(page, "Filter groups"),
    }),
    card("Consumer groups", null, when(source, list)),
    card(
      "Queues",
      null,
      when(queues, (all) => queueTable(page, all)),
    ),
    commands(command("group list")),
  ];
}

const placeOf = ({ topic, partition }) => `${topic}/${partition}`;
const positionOf = (partition) => partition.committedOffset ?? partition.logStartOffset;
/** A member by its instance, or else by its client and the end of its id, in which Kafka's clients differ. */
const memberName = ({ instanceId, clientId, memberId }) =>
  instanceId || (clientId ? `${clientId} …${memberId.slice(-6)}` : memberId);

export function groupPage(page, name) {
  const shownOf = (group) => paged(page, group.partitions, "page", 24);
  /** For each partition in sight, the record at which the group stands. It is read again when the group has moved. */
  const nextRecords = new Map();
  async function readNext(partition) {
    const position = positionOf(partition);
    if (!number(partition.lag)) return nextRecords.delete(placeOf(partition));
    if (nextRecords.get(placeOf(partition))?.position === position) return;
    const hit = await readRecord(page, partition.topic, partition.partition, position, 512).catch((error) => error);
    if (hit?.record || hit?.isDenied) nextRecords.set(placeOf(partition), { position, record: hit.record });
    else nextRecords.delete(placeOf(partition));
  }
  const source = page.poll(async () => {
    const group = await describeGroup(page, name);
    await inParallel(shownOf(group).rows, readNext);
    return group;
  }, 2000);

  function nextRecord(partition) {
    if (partition.error) return h("span.toned.warn", { title: partition.error }, partition.error);
    const { record } = nextRecords.get(placeOf(partition)) ?? {};
    if (!record) return faint(number(partition.lag) ? "–" : "at the end");
    return link(
      ["records", partition.topic, partition.partition, record.offset],
      h(
        "span.mono",
        h("span.faint.optional", clock(record.timestamp), " "),
        h("span.toned.accent", snippet(record.key)),
        " ",
        snippet(record.value),
      ),
    );
  }

  function partitionTable(group) {
    if (group.partitions.length === 0) return empty("Nothing is committed yet");
    const { rows, pager } = shownOf(group);
    const holder = ({ memberId }) => group.members.find((member) => member.memberId === memberId);
    return [
      table(
        [
          ["Partition", ({ topic, partition }) => link(["topics", topic], topic, faint(` · ${partition}`)), "name"],
          [
            "Held by",
            (partition) => (holder(partition) ? memberName(holder(partition)) : faint("nobody")),
            "text optional",
          ],
          ["Offset", ({ committedOffset }) => committedOffset ?? faint("none"), "number optional"],
          ["Behind", ({ lag, error }) => (error ? "–" : count(lag)), "number optional"],
          ["Lag", ({ lagMs, error }) => (error ? "–" : duration(lagMs)), "number"],
          ["Next record", nextRecord, "snippet"],
        ],
        rows,
        placeOf,
      ),
      pager,
    ];
  }

  return () => {
    const group = !source.error?.isMissing && !source.error?.isDenied && source.value;
    return [
      heading(name, {
        above: link(["groups"], "Groups"),
        actions: group && [
          button("Reset offsets", () => resetOffsets(page, group, () => describeGroup(page, name))),
          button("Delete", () => deleteGroup(page, group)),
        ],
      }),
      when(source, () => {
        const [tone, words] = trendOf(group);
        return [
          figures(
            ["Lag", duration(group.lagMs), h("span.toned", { class: tone }, words)],
            ["Records behind", count(group.lag), `in ${plural(group.partitions.length, "partition")}`],
            ["Members", count(group.members.length), group.assignor && `shared out by ${group.assignor}`],
            ["Coordinator", `Broker ${group.summary.coordinator}`, `epoch ${group.epoch ?? 0}`],
          ),
          h(
            "div.columns",
            card(
              "Lag over time",
              null,
              chart("Lag in seconds", historyOf(`lag ${name}`), { lagMs: "second" }, duration, 10000),
            ),
            card("Who holds what", stateBadge(group.summary), memberList(group.members)),
          ),
          card("Partitions", null, partitionTable(group)),
        ];
      }),
      commands(command("group describe", [name])),
    ];
  };
}

function memberList(members) {
  if (members.length === 0) return empty("Nobody reads now", "The group goes on at its offsets when a member joins.");
  const listed = (shares = []) =>
    shares.map(({ topic, partitions = [] }) => `${topic}:${ranges(partitions)}`).join("  ") || "nothing";
  return h(
    "ul.settings.bounded",
    members.map((member) =>
      h(
        "li",
        { key: member.memberId },
        h(
          "div.row",
          h("strong", { title: member.memberId }, memberName(member)),
          h("span.small.faint.end", member.host),
        ),
        h(
          "div",
          h("code", listed(member.assigned)),
          member.target &&
            listed(member.target) !== listed(member.assigned) &&
            faint(" → ", h("code", listed(member.target))),
        ),
      ),
    ),
  );
}

function deleteGroup(page, { name, members, partitions }) {
  askForChange(page, {
    title: `Delete ${name}`,
    action: "Delete group",
    isDangerous: true,
    command: () => command("group delete", [name]),
    preview: () =>
      members.length > 0
        ? { isIncomplete: true, text: h("p", `The group has ${plural(members.length, "member")}. Stop them first.`) }
        : {
            text: h(
              "p",
              `Forgets how far the group has read in ${plural(partitions.length, "partition")}. The records stay.`,
            ),
          },
    async perform() {
      await change("Groups/DeleteGroup", { group: name });
      page.go(["groups"]);
      return `Deleted the group ${name}`;
    },
  });
}

// The list of consumer groups and queues, and the consumer group page.

import { change, command, inParallel } from "./api.js";
import { addSample, chart, historyOf, sparkline } from "./charts.js";
import { openChangeDialog } from "./dialogs.js";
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

/** Describes a group and its maximum time lag. Each call adds a sample to the lag history. */
export async function describeGroup(page, name) {
  const {
    members = [],
    partitions = [],
    ...rest
  } = await page.call("Groups/DescribeGroup", { group: name, withLag: true });
  const lagMs = largest(partitions, (partition) => partition.lagMs);
  const isPartial = partitions.some((partition) => partition.error);
  if (!isPartial) addSample(`lag ${name}`, { lagMs });
  return { ...rest, name, members, partitions, lagMs, isPartial, lag: sum(partitions, (partition) => partition.lag) };
}

/** Describes groups, omitting those that were deleted or are unavailable. */
async function describeGroups(page, summaries) {
  return (await inParallel(summaries, ({ group }) => describeGroup(page, group).catch(() => undefined))).filter(
    Boolean,
  );
}

export const describeAllGroups = async (page) =>
  describeGroups(page, (await page.call("Groups/ListGroups")).groups ?? []);

const states = {
  GROUP_STATE_EMPTY: ["plain", "empty"],
  GROUP_STATE_ASSIGNING: ["warn", "assigning"],
  GROUP_STATE_RECONCILING: ["warn", "reconciling"],
  GROUP_STATE_STABLE: ["good", "stable"],
};
const stateBadge = ({ state }) => badge(...(states[state] ?? ["plain", "unknown"]));

/** Returns the tone and label for a group's lag trend over the last minute. */
function trendOf({ name, lagMs, isPartial, members }) {
  if (isPartial) return ["warn", "partly unknown"];
  if (lagMs === 0) return ["good", "up to date"];
  // A typical group commits every few seconds, so it always lags by that much.
  if (lagMs < 10000 && members.length > 0) return ["good", "keeping up"];
  const recent = historyOf(`lag ${name}`).filter(({ time }) => time > Date.now() - 60000);
  const span = recent.at(-1)?.time - recent[0]?.time;
  if (!(span > 2000)) return ["plain", "measuring…"];
  const slope = (lagMs - recent[0].lagMs) / span;
  if (slope > 0.15) return ["warn", "falling behind"];
  return slope < -0.15 ? ["good", "catching up"] : ["plain", "steady"];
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
    // Lag is loaded only for the visible groups.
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
      const [tone, label] = trendOf(group);
      return h(
        "div.trend",
        sparkline(historyOf(`lag ${group.name}`), "lagMs", tone, 10000),
        h("span.toned.small", { class: tone }, label),
      );
    };
    return [
      missingPartitions &&
        h("div.above", note("warn", h("p", "Some coordinators are unavailable, so this list may be incomplete."))),
      groups.length === 0 && empty("No consumer groups yet", "A group appears when its first consumer joins."),
      groups.length > 0 && rows.length === 0 && empty("No matching groups"),
      rows.length > 0 &&
        table(
          [
            ["Group", ({ group }) => link(["groups", group], group), "name"],
            ["State", stateBadge, "optional"],
            ["Members", ({ members }) => count(members), "number optional"],
            ["Lag (records)", known(({ lag }) => count(lag)), "number optional"],
            ["Lag (time)", known(({ lagMs }) => h("strong", duration(lagMs))), "number"],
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
      below: "Time lag is the age of the oldest unconsumed record.",
      actions: filterBox(page, "Filter groups"),
    }),
    card("Consumer groups", null, when(source, list)),
    card(
      "Queues (share groups)",
      null,
      when(queues, (all) => queueTable(page, all)),
    ),
    commands(command("group list")),
  ];
}

const partitionKey = ({ topic, partition }) => `${topic}/${partition}`;
const positionOf = (partition) => partition.committedOffset ?? partition.logStartOffset;
/** A member's instance ID, or else its client ID and the distinguishing suffix of its member ID. */
const memberName = ({ instanceId, clientId, memberId }) =>
  instanceId || (clientId ? `${clientId} …${memberId.slice(-6)}` : memberId);

export function groupPage(page, name) {
  const shownOf = (group) => paged(page, group.partitions, "page", 24);
  /** The next record of each visible partition, reloaded when the group's offset changes. */
  const nextRecords = new Map();
  async function readNext(partition) {
    const position = positionOf(partition);
    if (!number(partition.lag)) return nextRecords.delete(partitionKey(partition));
    if (nextRecords.get(partitionKey(partition))?.position === position) return;
    const hit = await readRecord(page, partition.topic, partition.partition, position, 512).catch((error) => error);
    if (hit?.record || hit?.isDenied) nextRecords.set(partitionKey(partition), { position, record: hit.record });
    else nextRecords.delete(partitionKey(partition));
  }
  const source = page.poll(async () => {
    const group = await describeGroup(page, name);
    await inParallel(shownOf(group).rows, readNext);
    return group;
  }, 2000);

  function nextRecord(partition) {
    if (partition.error) return h("span.toned.warn", { title: partition.error }, partition.error);
    const { record } = nextRecords.get(partitionKey(partition)) ?? {};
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
    if (group.partitions.length === 0) return empty("No committed offsets");
    const { rows, pager } = shownOf(group);
    const owner = ({ memberId }) => group.members.find((member) => member.memberId === memberId);
    return [
      table(
        [
          ["Partition", ({ topic, partition }) => link(["topics", topic], topic, faint(` · ${partition}`)), "name"],
          [
            "Member",
            (partition) => (owner(partition) ? memberName(owner(partition)) : faint("unassigned")),
            "text optional",
          ],
          ["Offset", ({ committedOffset }) => committedOffset ?? faint("none"), "number optional"],
          ["Lag (records)", ({ lag, error }) => (error ? "–" : count(lag)), "number optional"],
          ["Lag (time)", ({ lagMs, error }) => (error ? "–" : duration(lagMs)), "number"],
          ["Next record", nextRecord, "snippet"],
        ],
        rows,
        partitionKey,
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
        const [tone, label] = trendOf(group);
        return [
          figures(
            ["Lag (time)", duration(group.lagMs), h("span.toned", { class: tone }, label)],
            ["Lag (records)", count(group.lag), `in ${plural(group.partitions.length, "partition")}`],
            ["Members", count(group.members.length), group.assignor && `assignor: ${group.assignor}`],
            ["Coordinator", `Broker ${group.summary.coordinator}`, `epoch ${group.epoch ?? 0}`],
          ),
          h(
            "div.columns",
            card(
              "Lag over time",
              null,
              chart("Lag in seconds", historyOf(`lag ${name}`), { lagMs: "second" }, duration, 10000),
            ),
            card("Assignments", stateBadge(group.summary), memberList(group.members)),
          ),
          card("Partitions", null, partitionTable(group)),
        ];
      }),
      commands(command("group describe", [name])),
    ];
  };
}

function memberList(members) {
  if (members.length === 0)
    return empty("No active members", "The group resumes from its committed offsets when a member joins.");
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
  openChangeDialog(page, {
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
              `Deletes the committed offsets of ${plural(partitions.length, "partition")}. No records are deleted.`,
            ),
          },
    async perform() {
      await change("Groups/DeleteGroup", { group: name });
      page.go(["groups"]);
      return `Deleted group ${name}`;
    },
  });
}

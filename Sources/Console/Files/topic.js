// The topic page: partitions, configs and consumer groups, and the alter and delete dialogs.

import { change, command, describeTopic, inParallel } from "./api.js";
import { openChangeDialog } from "./dialogs.js";
import { address, bytes, count, duration, largest, number, plural, rate, sum } from "./format.js";
import { describeAllGroups } from "./groups.js";
import { lagsOf, loadPartitions, measured, measures, parseConfigs, partitionStrip, topicState } from "./topics.js";
import { badge, button, card, commands, faint, field, figures, h, heading, link, paged, table, when } from "./view.js";

const resource = (name) => ({ resourceType: "CONFIG_RESOURCE_TYPE_TOPIC", resourceName: name });

export function topicPage(page, name) {
  const metadata = page.poll(() => describeTopic(page.call, name));
  const loads = page.poll(() => loadPartitions(page, [name]), 5000);
  const configs = page.poll(async () => (await page.call("Admin/DescribeConfigs", resource(name))).entries, 10000);
  const readers = page.poll(
    async () =>
      (await describeAllGroups(page))
        .map((group) => ({ ...group, partitions: group.partitions.filter(({ topic }) => topic === name) }))
        .filter((group) => group.partitions.length > 0),
    10000,
  );

  return () => {
    const isThere = metadata.value && !metadata.error?.isMissing && !metadata.error?.isDenied;
    const topic = isThere && measured(metadata.value, loads.value, lagsOf(readers.value));
    const known = (text) => (loads.value ? text : "–");
    return [
      heading(name, {
        above: link(["topics"], "Topics"),
        actions: topic && [
          h("a.button", { href: address(["records", name]) }, "Records"),
          configs.value && button("Alter", () => alterTopic(page, topic, configs.value)),
          button("Delete", () => deleteTopic(page, topic, readers.value)),
        ],
      }),
      when(metadata, () => [
        figures(
          ["Produced", known(rate(topic.written)), "in the last minute"],
          ["Consumed", known(rate(topic.read)), "in the last minute"],
          ["Size", known(bytes(topic.size)), "of one replica"],
          ["Partitions", count(topic.partitions.length), `${plural(replicationFactor(topic), "replica")} each`],
        ),
        card("By partition", topicState(topic) || badge("good", "in sync"), strips(topic)),
        h(
          "div.columns",
          card("Partitions", null, partitionTable(page, topic, known)),
          h(
            "div.stack",
            card("Config overrides", null, when(configs, configList)),
            card("Consumer groups", null, when(readers, readerTable)),
          ),
        ),
      ]),
      commands(command("topic describe", [name]), command("config describe", [], { topic: name })),
    ];
  };
}

const replicationFactor = ({ partitions: [first] }) => (first?.targetReplicas ?? first?.replicas ?? []).length;

function strips(topic) {
  const { length } = topic.partitions;
  return h(
    "div.strips",
    Object.values(measures).map((measure) => {
      const most = largest(topic.partitions, measure.of);
      return [
        h("div", h("strong", measure.title), h("div.small.faint", `up to ${measure.format(most)}`)),
        partitionStrip(topic, measure, { top: Math.max(most, measure.least), limit: 48, isTall: true }),
      ];
    }),
    h(
      "div.numbers.small.faint",
      length <= 16
        ? topic.partitions.map(({ partition }) => h("span", partition))
        : `Partitions 0 to ${count(length - 1)}`,
    ),
  );
}

function partitionTable(page, topic, known) {
  const { rows, pager } = paged(page, topic.partitions, "page", 24);
  const replicas = ({ replicas: all = [], isr = [], targetReplicas }) => [
    all.map((id, index) => [
      index > 0 && ", ",
      isr.includes(id) ? id : h("s.toned.warn", { title: "Not in sync" }, id),
    ]),
    targetReplicas && faint(` → ${targetReplicas.join(", ")}`),
  ];
  return [
    table(
      [
        [
          "ID",
          ({ partition }) =>
            h("a", { href: address(["records", topic.name], { partition }), title: "View records" }, partition),
        ],
        ["Leader", ({ leader }) => leader ?? badge("bad", "none")],
        ["Replicas", replicas],
        ["Produced", ({ written }) => known(rate(written)), "number optional"],
        ["Size", ({ size }) => known(bytes(size)), "number"],
        ["Lag", ({ lag }) => duration(lag), "number"],
      ],
      rows,
      ({ partition }) => partition,
    ),
    pager,
  ];
}

/** Formats a config value for display, using the unit in its name. */
function humanized(name, value) {
  if (!/\.(ms|bytes)$/.test(name) || !/^-?\d+$/.test(value)) return value || "empty";
  if (value < 0 || value > 2 ** 62) return "no limit";
  return name.endsWith(".ms") ? duration(value) : bytes(value);
}

function configList(entries) {
  const item = ({ name, value = "", defaultValue = "", source, documentation }) =>
    h(
      "li",
      { key: name },
      h("div.row", h("code", name), h("strong.end", { title: value }, humanized(name, value))),
      h(
        "p.small.faint",
        documentation,
        source === "topic"
          ? ` Default: ${humanized(name, defaultValue)}.`
          : source !== "default" && ` Set for the ${source}.`,
      ),
    );
  const own = entries.filter((entry) => entry.source !== "default");
  return h(
    "div.stack",
    own.length > 0 ? h("ul.settings", own.map(item)) : h("p.faint", "All configs have their defaults."),
    h(
      "details.more",
      h("summary", plural(entries.length - own.length, "default")),
      h("ul.settings", entries.filter((entry) => entry.source === "default").map(item)),
    ),
  );
}

function readerTable(groups) {
  if (groups.length === 0) return h("p.faint", "No consumer group reads this topic.");
  return table(
    [
      ["Group", ({ name }) => link(["groups", name], name), "name"],
      ["Lag (records)", ({ partitions }) => count(sum(partitions, ({ lag }) => lag)), "number"],
      ["Lag (time)", ({ partitions }) => duration(largest(partitions, ({ lagMs }) => lagMs)), "number"],
    ],
    groups,
    ({ name }) => name,
  );
}

/** Returns a warning if a config change can cause data loss. */
function warningAbout(name, before, after) {
  const limit = (value) => (value < 0 ? Infinity : number(value));
  if (name.startsWith("retention.") && limit(after) < limit(before))
    return "Records beyond this limit will be permanently deleted.";
  if (name === "cleanup.policy" && after.includes("compact") && !before.includes("compact")) {
    return "Only the latest record of each key will be retained. Records without a key will be deleted.";
  }
  if (name === "cleanup.policy" && after.includes("delete") && !before.includes("delete")) {
    return "Records will be deleted by age, including the latest record of a key.";
  }
  return (
    name === "unclean.leader.election.enable" &&
    after.toLowerCase() === "true" &&
    "Acknowledged records may be lost in an election."
  );
}

function alterTopic(page, topic, entries) {
  const {
    name,
    partitions: { length },
  } = topic;
  const entry = (key) => entries.find((found) => found.name === key) ?? {};
  const own = Object.fromEntries(
    entries.filter(({ source }) => source === "topic").map((found) => [found.name, found.value ?? ""]),
  );
  const initial = Object.entries(own)
    .map((pair) => pair.join("="))
    .join("\n");

  function differences({ partitions = length, configs = initial }) {
    const wanted = parseConfigs(configs);
    return {
      partitions: number(partitions) !== length && number(partitions),
      set: Object.entries(wanted).filter(([key, value]) => own[key] !== value),
      removed: Object.keys(own).filter((key) => !Object.hasOwn(wanted, key)),
    };
  }

  async function send(call, { partitions, set, removed }, validateOnly) {
    const changes = [
      ...set.map(([key, value]) => ({ name: key, value })),
      ...removed.map((key) => ({ name: key, operation: "DELETE" })),
    ];
    if (changes.length > 0) await call("Admin/AlterConfigs", { ...resource(name), changes, validateOnly });
    if (partitions) await call("Admin/CreatePartitions", { name, partitions, validateOnly });
  }

  function sentence(key, after) {
    const before = entry(key).value ?? "";
    const warning = warningAbout(key, before, after);
    return h(
      "p",
      h("code", key),
      ` changes from ${humanized(key, before)} to ${humanized(key, after)}. `,
      warning && h("strong", warning),
    );
  }

  openChangeDialog(page, {
    title: `Alter ${name}`,
    action: "Alter topic",
    isDangerous: true,
    fields: () => [
      field("Partitions", "partitions", {
        type: "number",
        min: length,
        value: length,
        hint: "The partition count can only be increased.",
      }),
      field("Configs", "configs", {
        rows: 5,
        value: initial,
        placeholder: "retention.ms=86400000",
        hint: "One per line. Delete a line to restore the default.",
      }),
    ],
    command(values) {
      try {
        const { partitions, set, removed } = differences(values);
        const config = set.map((pair) => pair.join("="));
        // One command alters either configs or partitions, because the two changes are not atomic.
        return [
          (!partitions || config.length + removed.length > 0) &&
            command("topic alter", [name], { config, "delete-config": removed }),
          partitions && command("topic alter", [name], { partitions }),
        ]
          .filter(Boolean)
          .join(" &&\n");
      } catch {
        return command("topic alter", [name]);
      }
    },
    async preview(values) {
      const plan = differences(values);
      if (!plan.partitions && plan.set.length + plan.removed.length === 0) {
        return { isIncomplete: true, text: h("p", "No changes yet.") };
      }
      await send(page.call, plan, true);
      return {
        ...plan,
        text: [
          plan.partitions > 0 &&
            h(
              "p",
              `Adds ${plural(plan.partitions - length, "partition")}. `,
              "Keys may map to different partitions afterwards.",
            ),
          plan.set.map(([key, value]) => sentence(key, value)),
          plan.removed.map((key) => sentence(key, entry(key).defaultValue ?? "")),
        ],
      };
    },
    async perform(_, plan) {
      await send(change, plan, false);
      return `Altered topic ${name}`;
    },
  });
}

/** Sums the offset ranges of all partitions, or returns `undefined` if one is unavailable. */
async function countRecords(page, { name, partitions }) {
  const offset = async (partition, position) =>
    number((await page.call("Broker/ListOffsets", { topic: name, partition, [position]: true })).offset);
  if (partitions.length > 200 || partitions.some(({ leader }) => leader === undefined)) return undefined;
  return inParallel(
    partitions,
    async ({ partition }) => (await offset(partition, "latest")) - (await offset(partition, "earliest")),
  ).then(
    (counts) => sum(counts, number),
    () => undefined,
  );
}

function deleteTopic(page, topic, readers = []) {
  const records = countRecords(page, topic);
  openChangeDialog(page, {
    title: `Delete ${topic.name}`,
    action: "Delete topic",
    isDangerous: true,
    fields: () => field("Type the name of the topic to confirm", "name"),
    command: () => command("topic delete", [topic.name]),
    async preview({ name }) {
      const total = await records;
      return {
        isIncomplete: name !== topic.name,
        text: [
          h(
            "p",
            `Deletes ${plural(topic.partitions.length, "partition")} with `,
            h("strong", total === undefined ? "all their records" : plural(total, "record")),
            topic.size > 0 && ` (${bytes(topic.size)})`,
            ". This can't be undone.",
          ),
          topic.written > 0 && h("p", `Producers are writing ${rate(topic.written)} to it.`),
          readers.length > 0 && h("p", `It is consumed by ${readers.map((group) => group.name).join(", ")}.`),
        ],
      };
    },
    async perform() {
      // The topic ID prevents deleting a topic that was recreated under this name in the meantime.
      await change("Admin/DeleteTopic", { name: topic.name, topicId: topic.topicId });
      page.go(["topics"]);
      return `Deleted topic ${topic.name}`;
    },
  });
}

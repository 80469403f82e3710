// The topic list, and the helpers that it shares with the topic page.

import { change, command } from "./api.js";
import { strip } from "./charts.js";
import { openChangeDialog } from "./dialogs.js";
import { byName, bytes, count, duration, largest, number, pairs, plural, rate, sum } from "./format.js";
import { describeAllGroups } from "./groups.js";
import {
  badge,
  button,
  commands,
  empty,
  field,
  filterBox,
  h,
  heading,
  link,
  matchesFilter,
  paged,
  problem,
  table,
  when,
} from "./view.js";

/** The metrics that a partition strip can show. `least` is the minimum scale, so that small values look small. */
export const measures = {
  rate: { title: "Rate", tone: "accent", format: rate, least: 1000, of: (partition) => partition.written },
  size: { title: "Size", tone: "accent", format: bytes, least: 1000, of: (partition) => partition.size },
  lag: { title: "Lag", tone: "second", format: duration, least: 10000, of: (partition) => partition.lag },
};

function issueOf({ leader, replicas = [], isr = [], addingReplicas = [] }) {
  if (leader === undefined) return { tone: "bad", text: "no leader" };
  const lacks = replicas.some((replica) => !isr.includes(replica) && !addingReplicas.includes(replica));
  return lacks ? { tone: "warn", text: "under-replicated" } : undefined;
}

export async function loadPartitions(page, topics) {
  const { partitions = [] } = await page.call("Admin/DescribeLoad", { partitions: 10000, topics });
  return new Map(partitions.map((load) => [`${load.topic}/${load.partition}`, load]));
}

/** Returns the maximum time lag of any group for each partition. */
export function lagsOf(groups = []) {
  const lags = new Map();
  for (const { topic, partition, lagMs } of groups.flatMap((group) => group.partitions)) {
    lags.set(`${topic}/${partition}`, Math.max(number(lagMs), lags.get(`${topic}/${partition}`) ?? 0));
  }
  return lags;
}

/** Returns a topic with the load and lag of each partition, and the totals. */
export function measured(topic, loads, lags) {
  const partitions = (topic.partitions ?? []).map((partition) => {
    const name = `${topic.name}/${partition.partition}`;
    const load = loads?.get(name) ?? {};
    return {
      ...partition,
      issue: issueOf(partition),
      lag: lags.get(name) ?? 0,
      written: number(load.bytesIn),
      read: number(load.bytesOut),
      size: number(load.bytes),
    };
  });
  const total = (name) => sum(partitions, (partition) => partition[name]);
  return { ...topic, partitions, written: total("written"), read: total("read"), size: total("size") };
}

export function partitionStrip(topic, measure, options) {
  const cells = topic.partitions.map((partition) => ({ value: measure.of(partition), issue: partition.issue }));
  return strip(`${measure.title} of the partitions of ${topic.name}`, cells, { ...measure, ...options });
}

export function topicState({ partitions }) {
  for (const [tone, text] of [
    ["bad", "without a leader"],
    ["warn", "under-replicated"],
  ]) {
    const affected = partitions.filter((partition) => partition.issue?.tone === tone).length;
    if (affected > 0) return badge(tone, `${count(affected)} ${text}`);
  }
  return partitions.some((partition) => partition.targetReplicas) && badge("accent", "reassigning");
}

export function topicsPage(page) {
  const chosen = () => (Object.hasOwn(measures, page.query.show) ? page.query.show : "rate");
  // The metadata of thousands of topics is large, so it is polled less often.
  const topics = page.poll(
    async () => {
      const { topics: all = [] } = await page.call("Broker/Metadata");
      return all.sort((a, b) => byName(a.name, b.name));
    },
    (all) => (all.length > 500 ? 20000 : 4000),
  );
  const loads = page.poll(
    () => loadPartitions(page),
    (all) => (all.size > 2000 ? 20000 : 5000),
  );
  const lags = page.poll(async () => lagsOf(chosen() === "lag" ? await describeAllGroups(page) : []), 10000);

  // Cached so that typing in the filter does not recompute the totals.
  let inputs = [],
    rows = [];
  function measuredTopics() {
    const latest = [topics.value, loads.value, lags.value];
    if (latest.some((input, index) => input !== inputs[index])) {
      rows = topics.value.map((topic) => measured(topic, loads.value, lags.value ?? new Map()));
    }
    inputs = latest;
    return rows;
  }

  function sortable(title, name, cell, className) {
    const isSorted = (page.query.sort ?? "name") === name;
    const label = button([title, isSorted && name !== "name" && " ↓"], () =>
      page.setQuery({ sort: name, page: undefined }),
    );
    return [label, cell, className, { "aria-sort": isSorted && (name === "name" ? "ascending" : "descending") }];
  }

  function list() {
    const listed = measuredTopics().filter((topic) => page.query.internal || !topic.isInternal);
    if (listed.length === 0) {
      return empty(
        "No topics yet",
        "Topics that you may describe appear here.",
        button("Create the first topic", () => createTopic(page), "primary"),
      );
    }
    const found = listed.filter((topic) => matchesFilter(page, topic.name));
    if (found.length === 0) return empty("No matching topics", `No topic name contains “${page.query.filter}”.`);
    const { sort } = page.query;
    if (["written", "read", "size"].includes(sort)) found.sort((a, b) => b[sort] - a[sort]);
    const { rows: shown, pager } = paged(page, found);
    const measure = measures[chosen()];
    const top = Math.max(
      measure.least,
      largest(
        shown.flatMap((topic) => topic.partitions),
        measure.of,
      ),
    );
    const known = (format, name) => (topic) =>
      loads.value ? h("span", { class: !topic[name] && "faint" }, format(topic[name])) : "–";
    return [
      table(
        [
          sortable(
            "Topic",
            "name",
            (topic) => [link(["topics", topic.name], topic.name), " ", topicState(topic)],
            "name",
          ),
          ["Partitions", (topic) => count(topic.partitions.length), "number optional"],
          [`${measure.title} by partition`, (topic) => partitionStrip(topic, measure, { top, limit: 24 }), "wide"],
          sortable("Produced", "written", known(rate, "written"), "number"),
          sortable("Consumed", "read", known(rate, "read"), "number optional"),
          sortable("Size", "size", known(bytes, "size"), "number optional"),
        ],
        shown,
        (topic) => topic.name,
      ),
      pager,
    ];
  }

  function summary() {
    const own = topics.value.filter((topic) => !topic.isInternal);
    return `${plural(own.length, "topic")} with ${plural(
      sum(own, (topic) => topic.partitions?.length),
      "partition",
    )}`;
  }

  return () => [
    heading("Topics", {
      below: topics.value ? summary() : "\u00a0",
      actions: button("Create topic", () => createTopic(page), "primary"),
    }),
    h(
      "section.card",
      h(
        "header",
        filterBox(page, "Filter topics"),
        h(
          "div.row",
          h(
            "label.check.small.faint",
            h("input", {
              type: "checkbox",
              checked: Boolean(page.query.internal),
              onchange: (event) => page.setQuery({ internal: event.target.checked && "yes" }),
            }),
            "Internal topics",
          ),
          h(
            "div.choice",
            { role: "group", "aria-label": "Partition metric" },
            Object.entries(measures).map(([name, { title }]) =>
              h(
                "button",
                {
                  "aria-pressed": String(chosen() === name),
                  onclick: () => (page.setQuery({ show: name }), page.refresh()),
                },
                title,
              ),
            ),
          ),
        ),
      ),
      when(topics, list),
    ),
    loads.error?.isDenied && h("p.small.faint", "Rates and sizes require the describe permission on the cluster."),
    lags.error?.status > 0 && problem(lags.error),
    commands(command("topic list"), command("topic hot")),
  ];
}

/** Parses configs from one "name=value" pair per line. */
export function parseConfigs(text) {
  const found = pairs(text);
  const wrong = found.find(([, value]) => value === undefined);
  if (wrong) throw new Error(`“${wrong[0]}” has no value. Use name=value.`);
  return Object.fromEntries(found.map((pair) => pair.map((part) => part.trim())));
}

export function createTopic(page) {
  openChangeDialog(page, {
    title: "Create a topic",
    action: "Create topic",
    fields: () => [
      field("Name", "name", { placeholder: "orders" }),
      h(
        "div.fields",
        field("Partitions", "partitions", {
          type: "number",
          min: 1,
          value: 1,
          hint: "Limits the number of active consumers in a group.",
        }),
        field("Replication factor", "replicas", {
          type: "number",
          min: 1,
          hint: "Defaults to 3, or the number of brokers if lower.",
        }),
      ),
      field("Configs", "configs", { rows: 2, placeholder: "retention.ms=86400000", hint: "One per line." }),
    ],
    command: ({ name, partitions, replicas, configs }) =>
      command("topic create", [name?.trim() || "NAME"], {
        partitions,
        "replication-factor": replicas,
        config: pairs(configs).map((pair) => pair.map((part) => part?.trim()).join("=")),
      }),
    async preview(values) {
      if (!values.name.trim()) return { isIncomplete: true, text: h("p", "Enter a topic name.") };
      const request = {
        name: values.name.trim(),
        partitions: number(values.partitions),
        replicationFactor: number(values.replicas),
        configs: parseConfigs(values.configs),
      };
      const { partitions, replicationFactor } = await page.call("Admin/CreateTopic", {
        ...request,
        validateOnly: true,
      });
      return {
        request,
        text: h(
          "p",
          "Creates ",
          h("strong", request.name),
          ` with ${plural(partitions, "partition")}. `,
          `Each record is replicated to ${plural(replicationFactor, "broker")}.`,
        ),
      };
    },
    async perform(_, { request }) {
      await change("Admin/CreateTopic", request);
      page.go(["topics", request.name]);
      return `Created topic ${request.name}`;
    },
  });
}

// The pages for queues (share groups): backlog, acquired records and dead letters.

import { change, checkResults, command, describeTopic, inParallel, searchPartition } from "./api.js";
import { openChangeDialog } from "./dialogs.js";
import { address, ago, byName, clock, count, duration, number, plural, sum } from "./format.js";
import { snippet } from "./record.js";
import {
  badge,
  button,
  card,
  commands,
  empty,
  facts,
  faint,
  field,
  figures,
  h,
  heading,
  link,
  matchesFilter,
  paged,
  table,
  when,
} from "./view.js";

export function queueTable(page, queues) {
  if (queues.length === 0)
    return empty("No queues yet", "Consumers in a share group acquire and acknowledge individual records.");
  const found = queues.filter(({ group }) => matchesFilter(page, group)).sort((a, b) => byName(a.group, b.group));
  if (found.length === 0) return empty("No matching queues");
  const { rows, pager } = paged(page, found, "queues");
  return [
    table(
      [
        ["Queue", ({ group }) => link(["queues", group], group), "name"],
        ["Dead-letter topic", ({ settings }) => deadLetterLink(settings), "text"],
        ["Consumers", ({ workers }) => count(workers?.length), "number"],
      ],
      rows,
      ({ group }) => group,
    ),
    pager,
  ];
}

const deadLetterLink = ({ deadLetterTopic: topic } = {}) => (topic ? link(["records", topic], topic) : faint("none"));

/** Describes a queue, with the number of waiting records in each partition. */
async function describeQueue(page, group) {
  const { partitions = [], workers = [], settings = {}, blocked = [] } = await page.call("Queues/Describe", { group });
  await inParallel(partitions, async (state) => {
    const request = {
      topic: state.topic,
      partition: state.partition,
      latest: true,
      isolation: "ISOLATION_READ_COMMITTED",
    };
    const end = await page.call("Broker/ListOffsets", request).catch(() => undefined);
    state.acquiredCount = sum(state.acquired ?? [], (held) => held.count);
    if (end)
      state.waiting =
        Math.max(0, end.offset - number(state.nextOffset)) + number(state.unfinished) - state.acquiredCount;
  });
  return { group, partitions, workers, settings, blocked };
}

// The consumer group in which `millrace group redeliver` stores its position in the dead-letter topic.
const cursorGroup = (group) => `${group}.redeliver`;

/** Parses a dead letter's headers. The original record may have the same headers, so the last ones win. */
function parseDeadLetter({ headers = [] }) {
  const fact = (name) => headers.findLast((header) => header.name === `dead-letter-${name}`)?.value?.text;
  const origin = { topic: fact("topic"), partition: number(fact("partition")), offset: fact("offset") };
  return { group: fact("group"), origin, reason: fact("reason"), deliveries: fact("deliveries") };
}

/**
 * Returns up to `maxHits` dead letters per partition that were not yet redelivered, and the offsets reached.
 *
 * A truncated search hit may lack its last headers, so it is fetched in full and cached in `known`.
 */
async function readDeadLetters(page, group, topic, maxHits, known = new Map()) {
  async function fetchDeadLetter(partition, offset) {
    const key = `${topic}/${partition}/${offset}`;
    if (!known.has(key)) {
      const { records = [] } = await page.call("Broker/Fetch", { topic, partition, offset, maxBytes: 1 });
      if (records[0]?.offset !== offset) throw new Error(`The dead letter at offset ${offset} can't be read.`);
      known.set(key, parseDeadLetter(records[0]));
    }
    return known.get(key);
  }
  const { partitions } = await describeTopic(page.call, topic);
  const { offsets = [] } = await page
    .call("Groups/FetchOffsets", { group: cursorGroup(group) })
    .catch((error) => (error.isMissing ? {} : Promise.reject(error)));
  const parts = await inParallel(partitions, async ({ partition }) => {
    const fromOffset = offsets.find((found) => found.topic === topic && found.partition === partition)?.offset;
    const { hits, nextOffset, endOffset } = await searchPartition(page.call, {
      topic,
      partition,
      fromOffset,
      maxHits,
      headerName: "dead-letter-group",
      headerValue: { text: group },
    });
    const letters = [];
    for (const { record, truncated } of hits) {
      const letter = truncated ? await fetchDeadLetter(partition, record.offset) : parseDeadLetter(record);
      if (letter.group === group) letters.push({ ...letter, partition, record });
    }
    return {
      letters,
      hasMore: nextOffset !== undefined,
      cursor: { topic, partition, offset: nextOffset ?? endOffset },
    };
  });
  return {
    letters: parts.flatMap((part) => part.letters).sort((a, b) => a.record.timestamp - b.record.timestamp),
    hasMore: parts.some((part) => part.hasMore),
    cursors: parts.map((part) => part.cursor),
  };
}

export function queuePage(page, group) {
  const source = page.poll(() => describeQueue(page, group), 2000);
  const known = new Map();
  const dead = page.poll(async () => {
    const topic = (await page.call("Queues/Describe", { group })).settings?.deadLetterTopic;
    return topic ? { topic, ...(await readDeadLetters(page, group, topic, 25, known)) } : {};
  }, 5000);

  function draw({ partitions, workers, settings, blocked }) {
    const total = (name) => count(sum(partitions, (partition) => partition[name]));
    const isKnown = partitions.every((partition) => partition.waiting !== undefined);
    return [
      figures(
        ["Waiting", isKnown ? total("waiting") : undefined, `${total("delayed")} delayed`],
        ["Acquired", total("acquiredCount"), `by ${plural(workers.length, "consumer")}`],
        ["Discarded", total("discarded"), "rejected, or delivery limit reached"],
        ["Expired", total("expired"), "deleted before acknowledgement"],
      ),
      ...blocked.map(({ topic, partition, message }) =>
        h("p", badge("bad", "Blocked"), ` ${topic}-${partition}: ${message}`),
      ),
      card("Acquired records", null, acquiredTable(page, partitions)),
      card(
        "Dead letters",
        dead.value?.letters?.length > 0 && button("Redeliver", () => redeliver(page, group, dead.value.topic), "small"),
        when(dead, (found) => deadLetterTable(page, found)),
      ),
      h(
        "div.columns",
        card("Partitions", null, partitionTable(page, partitions)),
        card(
          "Settings",
          button("Configure", () => configure(page, group, settings), "small"),
          facts(
            ["Lock duration", duration(settings.lockMs)],
            ["Delivery limit", settings.maxDeliveries],
            ["Backoff", duration(settings.backoffMs)],
            ["Order", settings.orderByKey ? "by key" : "any"],
            ["Dead-letter topic", deadLetterLink(settings)],
          ),
        ),
      ),
    ];
  }

  return () => [
    heading(group, { above: [link(["groups"], "Groups"), faint(" / Queue")] }),
    when(source, draw),
    commands(command("group describe", [group])),
  ];
}

const recordLink = ({ topic, partition, offset }) =>
  link(["records", topic, partition, offset], topic, faint(` · ${partition}:${offset}`));

function acquiredTable(page, partitions) {
  const all = partitions.flatMap(({ topic, partition, acquired = [] }) =>
    acquired.map((run) => ({ topic, partition, ...run })),
  );
  if (all.length === 0) return h("p.faint", "No records are currently acquired.");
  const { rows, pager } = paged(
    page,
    all.sort((a, b) => a.acquiredAt - b.acquiredAt),
    "held",
    10,
  );
  return [
    table(
      [
        ["Record", (held) => [recordLink(held), held.count > 1 && faint(` and ${count(held.count - 1)} more`)], "name"],
        ["Consumer", ({ worker }) => worker, "text"],
        ["Delivery count", ({ deliveryCount }) => deliveryCount, "number optional"],
        ["Acquired", ({ acquiredAt }) => ago(acquiredAt), "number"],
      ],
      rows,
      ({ topic, partition, offset }) => `${topic}/${partition}/${offset}`,
    ),
    pager,
  ];
}

function deadLetterTable(page, { topic, letters, hasMore }) {
  if (!topic) return h("p.faint", "This queue has no dead-letter topic, so discarded records are not copied.");
  if (letters.length === 0) return h("p.faint", "No dead letters are awaiting redelivery.");
  const { rows, pager } = paged(page, letters, "dead", 10);
  return [
    table(
      [
        ["Record", ({ origin }) => (origin.topic ? recordLink(origin) : faint("unknown")), "name"],
        ["Reason", ({ reason }) => reason?.slice(0, 200), "text"],
        [
          "Value",
          ({ partition, record }) =>
            link(["records", topic, partition, record.offset], h("span.mono", snippet(record.value))),
          "snippet optional",
        ],
        ["Deliveries", ({ deliveries }) => deliveries, "number optional"],
        ["Time", ({ record }) => clock(record.timestamp), "number"],
      ],
      rows,
      ({ partition, record }) => `${partition}/${record.offset}`,
    ),
    pager,
    hasMore &&
      h(
        "p.small.faint.pager",
        "These are the oldest. ",
        h(
          "a",
          { href: address(["records", topic], { header: `dead-letter-group=${page.path[1]}` }) },
          "Search for all of them.",
        ),
      ),
  ];
}

function partitionTable(page, partitions) {
  if (partitions.length === 0) return h("p.faint", "No consumer has requested records yet.");
  const { rows, pager } = paged(page, partitions, "page", 24);
  return [
    table(
      [
        ["Partition", ({ topic, partition }) => link(["topics", topic], topic, faint(` · ${partition}`)), "name"],
        ["Start offset", ({ startOffset }) => startOffset, "number optional"],
        ["Waiting", ({ waiting }) => (waiting === undefined ? "–" : count(waiting)), "number"],
        ["Acquired", ({ acquiredCount }) => count(acquiredCount), "number"],
        ["Discarded", ({ discarded }) => count(discarded), "number"],
      ],
      rows,
      ({ topic, partition }) => `${topic}/${partition}`,
    ),
    pager,
  ];
}

/** Builds Queues/Redeliver requests for the original records that still exist. */
async function originalsOf(page, group, letters) {
  const origins = letters.map((letter) => letter.origin).filter(({ topic, offset }) => topic && /^\d+$/.test(offset));
  const byPartition = Map.groupBy(origins, ({ topic, partition }) => `${topic}/${partition}`);
  return (
    await inParallel([...byPartition.values()], async (some) => {
      const { topic, partition } = some[0];
      const start = await page.call("Broker/ListOffsets", { topic, partition, earliest: true }).then(
        ({ offset }) => number(offset),
        (error) => (error.isMissing ? Infinity : Promise.reject(error)),
      );
      const offsets = [...new Set(some.map(({ offset }) => offset))].filter((offset) => offset >= start);
      return Array.from({ length: Math.ceil(offsets.length / 1000) }, (_, index) => ({
        group,
        topic,
        partition,
        offsets: offsets.slice(1000 * index, 1000 * (index + 1)),
      }));
    })
  ).flat();
}

function redeliver(page, group, topic) {
  openChangeDialog(page, {
    title: "Redeliver dead letters",
    action: "Redeliver",
    command: () => command("group redeliver", [group]),
    async preview() {
      const { letters, hasMore, cursors } = await readDeadLetters(page, group, topic, 1000);
      const requests = await originalsOf(page, group, letters);
      const total = sum(requests, ({ offsets }) => offsets.length);
      return {
        requests,
        cursors,
        total,
        isIncomplete: letters.length === 0,
        text: [
          h("p", "Redelivers ", h("strong", plural(total, "record")), " with a reset delivery count."),
          letters.length > total &&
            h("p", `Skipped as deleted or duplicate: ${plural(letters.length - total, "record")}.`),
          hasMore && h("p", "More dead letters remain after these."),
        ],
      };
    },
    async perform(_, { requests, cursors, total }) {
      for (const request of requests) await change("Queues/Redeliver", request);
      checkResults(await change("Groups/CommitOffsets", { group: cursorGroup(group), offsets: cursors }));
      return `Redelivering ${plural(total, "record")}`;
    },
  });
}

function configure(page, group, settings) {
  const before = { lockMs: 0, maxDeliveries: 0, backoffMs: 0, deadLetterTopic: "", orderByKey: false, ...settings };
  /** Returns the settings that differ from the current ones. */
  const changesOf = (values) =>
    Object.fromEntries(
      Object.entries(values)
        .map(([name, text]) => [
          name,
          name === "orderByKey" ? text === "true" : name === "deadLetterTopic" ? text.trim() : number(text),
        ])
        .filter(([name, value]) => value !== before[name]),
    );
  const sentences = {
    lockMs: (value) => `A consumer holds a record's lock for ${duration(value)}.`,
    maxDeliveries: (value) => `A record is discarded after delivery number ${value}.`,
    backoffMs: (value) => `A released record is delayed by ${duration(value)}, doubling with each attempt.`,
    deadLetterTopic: (value) =>
      value ? `Discarded records are copied to ${value}.` : "Discarded records are not copied.",
    orderByKey: (value) =>
      value ? "Only one record per key is in flight at a time." : "Records are delivered regardless of key.",
  };
  const numeric = (label, name) => field(label, name, { type: "number", min: 0, value: before[name] });
  openChangeDialog(page, {
    title: `Configure ${group}`,
    action: "Configure queue",
    fields: () => [
      h(
        "div.fields",
        numeric("Lock duration (ms)", "lockMs"),
        numeric("Delivery limit", "maxDeliveries"),
        numeric("Backoff (ms)", "backoffMs"),
      ),
      h(
        "div.fields",
        field("Dead-letter topic", "deadLetterTopic", { value: before.deadLetterTopic, placeholder: "none" }),
        field("Order", "orderByKey", {
          value: before.orderByKey,
          options: [
            ["false", "Any"],
            ["true", "By key"],
          ],
        }),
      ),
    ],
    command(values) {
      const { lockMs, maxDeliveries, backoffMs, deadLetterTopic, orderByKey } = changesOf(values);
      return command(deadLetterTopic === "" ? "group configure --dead-letter-topic ''" : "group configure", [group], {
        "lock-ms": lockMs,
        "max-deliveries": maxDeliveries,
        "backoff-ms": backoffMs,
        "dead-letter-topic": deadLetterTopic,
        "order-by-key": orderByKey === true,
        "no-order-by-key": orderByKey === false,
      });
    },
    preview(values) {
      const changes = Object.entries(changesOf(values));
      if (changes.length === 0) return { isIncomplete: true, text: h("p", "No changes yet.") };
      return { text: changes.map(([name, value]) => h("p", sentences[name](value))) };
    },
    async perform(values) {
      await change("Queues/Configure", { group, settings: changesOf(values) });
      return `Configured queue ${group}`;
    },
  });
}

// The records page: a live tail of a topic, or the results of a broker-side search.

import { command, describeTopic, inParallel, maxConcurrency } from "./api.js";
import { meter } from "./charts.js";
import {
  address,
  byName,
  bytes,
  count,
  duration,
  instant,
  number,
  parseTime,
  plural,
  portableTime,
  ranges,
  splitPair,
  sum,
} from "./format.js";
import { hitKey, produceRecord, recordList } from "./record.js";
import {
  badge,
  button,
  card,
  commands,
  empty,
  field,
  filterBox,
  h,
  heading,
  link,
  matchesFilter,
  note,
  paged,
  problem,
  table,
  valuesOf,
  when,
} from "./view.js";

/** The number of records in the tail, and the number of hits after which a search pauses. */
const tailLength = 30;
const hitsAtOnce = 100;
const conditions = ["text", "key", "header", "json", "from", "to"];

export function chooseTopicPage(page) {
  const topics = page.poll(
    async () => {
      const { topics: all = [] } = await page.call("Broker/Metadata");
      return all.filter((topic) => !topic.isInternal).sort((a, b) => byName(a.name, b.name));
    },
    (all) => (all.length > 500 ? 60000 : 5000),
  );

  function list(all) {
    if (all.length === 0)
      return empty("No topics yet", "Records are kept in topics.", link(["topics"], "Go to Topics"));
    const { rows, pager } = paged(
      page,
      all.filter((topic) => matchesFilter(page, topic.name)),
    );
    if (rows.length === 0) return empty("No matching topics");
    return [
      table(
        [
          ["Topic", ({ name }) => link(["records", name], name), "name"],
          ["Partitions", ({ partitions }) => count(partitions?.length), "number"],
        ],
        rows,
        ({ name }) => name,
      ),
      pager,
    ];
  }

  return () => [
    heading("Records", { below: "Choose a topic to tail, search or produce records." }),
    h("section.card", h("header", filterBox(page, "Filter topics")), when(topics, list)),
    commands(command("topic list")),
  ];
}

export function recordsPage(page, name) {
  const metadata = page.poll(() => describeTopic(page.call, name), 10000);
  const isSearch = conditions.some((condition) => page.query[condition]);
  const results = (isSearch ? search : tail)(page, name);
  return () => [
    heading(name, {
      above: link(["records"], "Records"),
      actions: metadata.value && [
        h("a.button", { href: address(["topics", name]) }, "Topic"),
        button("Produce a record", () => produceRecord(page, metadata.value)),
      ],
    }),
    searchForm(page, isSearch),
    results(),
  ];
}

function searchForm(page, isSearch) {
  const { query } = page;
  function submit(event) {
    event.preventDefault();
    const values = valuesOf(event.target);
    page.go(page.path, { ...values, from: portableTime(values.from), to: portableTime(values.to) });
  }
  const box = (label, name, placeholder, more) => field(label, name, { value: query[name], placeholder, ...more });
  return h(
    "form.card.search",
    { role: "search", onsubmit: submit },
    box("Text", "text", "in the key or the value", { "data-shortcut": true }),
    box("Key", "key", "exact match"),
    box("Header", "header", "name or name=value"),
    box("JSON path", "json", "items[*].sku=42"),
    box("From", "from", "-15m or 14:02"),
    box("Until", "to", "2026-12-19 18:30"),
    box("Partition", "partition", "all", { type: "number", min: 0 }),
    h(
      "div.row",
      h("button.primary", { id: "search" }, "Search"),
      isSearch && button("Clear", () => page.go(page.path, { partition: query.partition })),
    ),
  );
}

/** Returns the partitions that the URL selects. */
async function partitionsOf(page, name) {
  const all = (await describeTopic(page.call, name)).partitions.map(({ partition }) => partition);
  const { partition } = page.query;
  if (!partition) return all;
  if (!all.includes(number(partition))) throw new Error(`Valid partitions are ${ranges(all)}.`);
  return [number(partition)];
}

const byTime = (a, b) =>
  a.record.timestamp - b.record.timestamp || a.partition - b.partition || a.record.offset - b.record.offset;

/** Renders a warning about unreadable partitions, from a map of partition to error. */
function failureNote(failures) {
  const [first] = failures.values();
  return (
    first &&
    first.status !== 0 &&
    h(
      "div.above",
      note(
        "warn",
        h(
          "p",
          h(
            "strong",
            `Records of ${failures.size > 1 ? "partitions" : "partition"} ${ranges([...failures.keys()])} could not be loaded: `,
          ),
          first.message,
        ),
      ),
    )
  );
}

function tail(page, topic) {
  const ends = new Map();
  const failures = new Map();
  const opened = new Set();
  let isPaused = false;
  let partitions,
    rounds = 0;

  // Each poll reads only the latest records of each partition, so that a busy topic costs no more than an idle one.
  async function readNewest(partition) {
    const most = Math.max(3, Math.min(tailLength, Math.ceil(400 / partitions.length)));
    const latest = { topic, partition, latest: true, isolation: "ISOLATION_READ_COMMITTED" };
    try {
      const end = number((await page.call("Broker/ListOffsets", latest, { timeout: 3000 })).offset);
      const known = ends.get(partition) ?? 0;
      const fromOffset = Math.max(known <= end ? known : 0, end - most);
      const request = { topic, partition, fromOffset, toOffset: end, maxHits: most };
      const { hits = [], nextOffset = end } =
        fromOffset < end ? await page.call("Broker/Search", request, { timeout: 3000 }) : {};
      ends.set(partition, number(nextOffset));
      failures.delete(partition);
      return hits.map((hit) => ({ ...hit, partition }));
    } catch (error) {
      if (error.isDenied) throw error;
      failures.set(partition, error);
      return [];
    }
  }

  // The list pauses while the user has a record open or text selected.
  const isHeld = () =>
    opened.size > 0 || !getSelection().isCollapsed || document.activeElement.matches(".records :focus-visible");
  let newest = [];
  const source = page.poll(async (shown) => {
    if (shown && (isPaused || isHeld())) return shown;
    if (rounds++ % 10 === 0 || !partitions || failures.size > 0) partitions = await partitionsOf(page, topic);
    // New arrivals go to the top, even if they have old timestamps.
    const all = [...(await inParallel(partitions, readNewest)).flat().sort(byTime).reverse(), ...newest];
    newest = [...new Map(all.map((hit) => [hitKey(hit), hit])).values()].slice(0, tailLength);
    return shown && (isPaused || isHeld()) ? shown : newest;
  }, 1000);

  function togglePause() {
    isPaused = !isPaused;
    page.redraw();
  }

  return () => [
    card(
      "Latest records",
      source.value &&
        h(
          "div.row",
          isPaused
            ? badge("plain", "paused")
            : isHeld()
              ? badge("plain", "paused while you read")
              : !source.error && badge("good", "live"),
          button(isPaused ? "Resume" : "Pause", togglePause, "small"),
        ),
      failureNote(failures),
      when(source, (hits) =>
        hits.length > 0
          ? recordList(page, topic, hits, opened)
          : empty("No records yet", "Records appear here as they are produced."),
      ),
    ),
    commands(command("consume", [topic], { partition: page.query.partition, "read-committed": true, format: "json" })),
  ];
}

/** Converts the URL parameters to a Broker/Search request. */
function searchRequest({ text, key, header = "", json = "", from, to }) {
  const [headerName, headerValue] = splitPair(header);
  // A bracketed name in a JSON path may contain an equals sign.
  const [, jsonPath, jsonValue] = json.match(/^((?:\["(?:[^"\\]|\\.)*"\]|[^=])*)(?:=(.*))?$/s);
  return {
    text,
    key: key ? { text: key } : undefined,
    jsonPath,
    jsonValue,
    headerName,
    headerValue: headerValue === undefined ? undefined : { text: headerValue },
    fromTime: from ? parseTime(from) : undefined,
    toTime: to ? parseTime(to) : undefined,
  };
}

/** A search across all partitions. Each call scans part of one partition, in round-robin order. */
class Search {
  hits = [];
  failures = new Map();
  /** The next offset, and the bytes scanned and remaining, of each partition. */
  cursors = [];
  waiting = [];
  limit = 0;
  milliseconds = 0;
  isRunning = false;
  error = undefined;

  constructor(page, topic) {
    this.page = page;
    this.topic = topic;
  }

  /** Starts or resumes the search until it has another page of hits. */
  async run() {
    const start = performance.now();
    [this.isRunning, this.error, this.limit] = [true, undefined, this.hits.length + hitsAtOnce];
    this.page.redraw();
    try {
      this.request ??= searchRequest(this.page.query);
      if (this.cursors.length === 0)
        this.cursors = (await partitionsOf(this.page, this.topic)).map((partition) => ({ partition }));
      this.failures.clear();
      this.waiting = this.cursors.filter((cursor) => !cursor.isDone);
      await Promise.all(Array.from({ length: maxConcurrency }, () => this.#work()));
    } catch (error) {
      this.error = error;
    }
    this.isRunning = false;
    this.milliseconds += performance.now() - start;
    this.page.redraw();
  }

  stop() {
    this.limit = 0;
  }

  async #work() {
    while (this.waiting.length > 0 && this.hits.length < this.limit && !this.page.signal.aborted) {
      const cursor = this.waiting.shift();
      const { partition, fromOffset, toOffset } = cursor;
      // Limit the hits per call so that one partition does not fill the page.
      const maxHits = Math.min(this.limit - this.hits.length, Math.max(5, Math.ceil(hitsAtOnce / this.cursors.length)));
      try {
        const response = await this.page.call("Broker/Search", {
          ...this.request,
          topic: this.topic,
          partition,
          fromOffset,
          toOffset,
          maxHits,
        });
        this.hits.push(...(response.hits ?? []).map((hit) => ({ ...hit, partition })));
        Object.assign(cursor, {
          fromOffset: response.nextOffset,
          toOffset: response.endOffset,
          isDone: response.nextOffset === undefined,
          scanned: number(cursor.scanned) + number(response.scannedBytes),
          remaining: number(response.remainingBytes),
        });
        if (!cursor.isDone) this.waiting.push(cursor);
      } catch (error) {
        this.failures.set(partition, error);
        // These errors would recur in every partition.
        if (error.isDenied || error.status === 400 || error.status === 0) {
          this.error = error;
          this.stop();
        }
      }
      this.page.redraw();
    }
  }

  get isComplete() {
    return this.cursors.length > 0 && this.cursors.every((cursor) => cursor.isDone);
  }

  get scanned() {
    return sum(this.cursors, (cursor) => cursor.scanned);
  }

  /** The progress from 0 to 1. Partitions not yet scanned are assumed to be of average size. */
  get progress() {
    if (this.isComplete) return 1;
    const started = this.cursors.filter((cursor) => cursor.scanned !== undefined);
    const total = this.scanned + sum(started, (cursor) => (cursor.isDone ? 0 : cursor.remaining));
    return total > 0 ? (this.scanned / total) * (started.length / this.cursors.length) : 0;
  }
}

function search(page, topic) {
  const state = new Search(page, topic);
  const opened = new Set();
  state.run();

  function status() {
    const scanned = `${bytes(state.scanned)} in ${plural(state.cursors.length, "partition")}`;
    if (state.isRunning) return `Searching: ${Math.floor(100 * state.progress)}%, ${scanned}`;
    if (state.isComplete) return `Scanned ${scanned} in ${duration(Math.max(100, state.milliseconds))}`;
    return `Stopped at ${Math.floor(100 * state.progress)}%, after ${scanned}`;
  }

  return () => {
    const { request = {}, hits, isRunning, isComplete, error } = state;
    const { text, key, header, json, partition } = page.query;
    // A search that failed to start has no progress and no valid CLI command.
    if (error && !isRunning && error.status !== 0 && state.cursors.every((cursor) => cursor.scanned === undefined)) {
      return problem(error);
    }
    return [
      card(
        isComplete ? plural(hits.length, "hit") : `${plural(hits.length, "hit")} so far`,
        h(
          "div.row",
          h("span.small.faint", status()),
          !isComplete &&
            (isRunning ? button("Stop", () => state.stop(), "small") : button("Continue", () => state.run(), "small")),
        ),
        !isComplete && h("div.above", meter("Search progress", state.progress)),
        error ? h("div.above", problem(error)) : failureNote(state.failures),
        hits.length > 0 && recordList(page, topic, hits.toSorted(byTime), opened),
        hits.length === 0 &&
          isComplete &&
          empty("No matching records", "All conditions must match, and matching is case-sensitive."),
      ),
      commands(
        command("search", [topic], {
          text,
          key,
          header,
          json,
          partition,
          "from-time": request.fromTime && instant(request.fromTime),
          "to-time": request.toTime && instant(request.toTime),
        }),
      ),
    ];
  };
}

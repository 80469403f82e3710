// Record rendering (list row, decoded view, curl command and record page), and the produce dialog.

import { change, checkResults, command, curl, searchPartition } from "./api.js";
import { openChangeDialog } from "./dialogs.js";
import { address, bytes, clock, instant, number, pairs, plural, quoted } from "./format.js";
import { commands, copyButton, empty, faint, field, h, heading, link, note, when } from "./view.js";

const rawBytes = (payload) => Uint8Array.from(atob(payload.bytes), (character) => character.charCodeAt(0));
const hex = (value, digits = 2) => value.toString(16).padStart(digits, "0");

/** Longer payloads are truncated for display, so that a large record does not freeze the page. */
const shownLimit = 65536;

/** The maximum size of a record returned by Broker/Search. */
const largestHit = 8 * 1024 * 1024;

/** Formats a payload as one short line. */
export function snippet(payload) {
  if (!payload) return "";
  if (payload.bytes === undefined) return (payload.text ?? "").slice(0, 400);
  return `0x${[...rawBytes({ bytes: payload.bytes.slice(0, 64) })].map((byte) => hex(byte)).join("")}`;
}

/** Returns the first record at or after an offset as a Broker/Search hit, if there is one. */
export async function readRecord(page, topic, partition, offset, maxHitBytes) {
  const { hits } = await searchPartition(page.call, { topic, partition, fromOffset: offset, maxHits: 1, maxHitBytes });
  return hits[0];
}

/** Indents JSON token by token, because parsing would round large numbers and drop duplicate keys. */
function indentedJSON(text) {
  try {
    if (!/^\s*[[{]/.test(text)) return undefined;
    JSON.parse(text);
  } catch {
    return undefined;
  }
  const tokens = text.match(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s"{}[\],:]+/g);
  if (tokens.length > 5000) return undefined;
  let depth = 0;
  const newLine = () => `\n${"  ".repeat(Math.min(depth, 20))}`;
  return tokens.map((token, index) => {
    if (token === "{" || token === "[") return (depth++, token + newLine());
    if (token === "}" || token === "]") return (depth--, newLine() + token);
    if (token === ",") return token + newLine();
    if (token === ":") return ": ";
    if (tokens[index + 1] === ":") return h("span.toned.accent", token);
    return token.startsWith('"') ? token : h("span.toned.second", token);
  });
}

function hexDump(data) {
  const lines = [];
  for (let at = 0; at < Math.min(data.length, shownLimit / 16); at += 16) {
    const some = [...data.subarray(at, at + 16)];
    const characters = some.map((byte) => (byte > 31 && byte < 127 ? String.fromCharCode(byte) : ".")).join("");
    lines.push(
      `${hex(at, 4)}  ${some
        .map((byte) => hex(byte))
        .join(" ")
        .padEnd(47)}  ${characters}`,
    );
  }
  return lines.join("\n") + (data.length > shownLimit / 16 ? "\n…" : "");
}

/** Guesses the type of binary data from the formats of common Kafka serializers. */
function guessOf(data) {
  const view = new DataView(data.buffer);
  if (data.length === 4) return `binary, as an integer ${view.getInt32(0)}`;
  if (data.length === 8) return `binary, as an integer ${view.getBigInt64(0)}`;
  return data.length > 5 && data[0] === 0 ? `binary, possibly schema ID ${view.getUint32(1)}` : "binary";
}

function decoded(payload) {
  const text = payload.text ?? "";
  const data = payload.bytes === undefined ? new TextEncoder().encode(text) : rawBytes(payload);
  // Small integers are also valid UTF-8, but text contains no zero bytes.
  if (payload.bytes !== undefined || text.includes("\0")) return [guessOf(data), data.length, hexDump(data)];
  if (text.length > shownLimit) return ["text", data.length, `${text.slice(0, shownLimit)}…`];
  const json = indentedJSON(text);
  return [json ? "JSON" : "text", data.length, json ?? text];
}

function payloadView(title, payload, absent) {
  if (!payload) return h("section", h("h3", `${title} · ${absent}`));
  const [kind, size, content] = decoded(payload);
  return h("section", h("h3", `${title} · ${kind} · ${bytes(size)}`), size > 0 && h("pre", { tabindex: 0 }, content));
}

/** Renders a record in full. `isWhole` means that it is not truncated and can be produced again. */
function recordView(topic, partition, record, isWhole) {
  const { key, value, headers = [], offset, timestamp } = record;
  const url = address(["records", topic, partition, offset]);
  return h(
    "div.record.stack",
    h("p.small.faint", h("a", { href: url }, `Partition ${partition}, offset ${offset}`), ` · ${instant(timestamp)}`),
    !isWhole &&
      note(
        "plain",
        h(
          "p",
          "This large record is truncated. ",
          location.hash === url
            ? "The command below prints it in full."
            : h("a", { href: url }, "Open the full record."),
        ),
      ),
    payloadView("Key", key, "none"),
    payloadView("Value", value, "null (a tombstone in a compacted topic)"),
    headers.length > 0 &&
      h(
        "section",
        h("h3", plural(headers.length, "header")),
        h(
          "pre",
          { tabindex: 0 },
          headers
            .slice(0, 500)
            .map((header) => [
              h("span.toned.accent", header.name),
              ": ",
              header.value?.text ?? snippet(header.value),
              "\n",
            ]),
        ),
      ),
    h(
      "div.row",
      copyButton("Copy as curl: fetch", () =>
        curl("Broker/Search", {
          topic,
          partition,
          fromOffset: offset,
          toOffset: String(BigInt(offset) + 1n),
          maxHitBytes: largestHit,
        }),
      ),
      isWhole &&
        copyButton("Copy as curl: produce", () =>
          curl("Broker/Produce", { topic, records: [{ key, value, headers }] }),
        ),
      isWhole &&
        value &&
        copyButton(value.bytes ? "Copy value as base64" : "Copy value", () => value.bytes ?? value.text ?? ""),
    ),
  );
}

/** Identifies a hit within its topic. */
export const hitKey = ({ partition, record }) => `${partition}:${record.offset}`;

/** Renders a payload as one line, with the search text highlighted and in view. */
function marked(payload, needle) {
  const at = needle ? (payload?.text?.indexOf(needle) ?? -1) : -1;
  if (at < 0) return snippet(payload);
  const start = at > 50 ? at - 30 : 0;
  const end = at + needle.length;
  return [start > 0 && "…", payload.text.slice(start, at), h("mark", needle), payload.text.slice(end, end + 300)];
}

/** Renders an expandable list of records. `opened` contains the keys of the expanded ones. */
export function recordList(page, topic, hits, opened) {
  const titles = ["Time", "Partition:offset", "Key", "Value"];
  return h(
    "div.records",
    h(
      "div.line",
      { "aria-hidden": "true" },
      titles.map((title) => h("span", title)),
    ),
    h(
      "ol",
      hits.map((hit) => {
        const { partition, record, truncated } = hit;
        const id = hitKey(hit);
        function toggle({ target }) {
          if (target.open) opened.add(id);
          else opened.delete(id);
          page.redraw();
        }
        return h(
          "li",
          { key: id },
          h(
            "details",
            { ontoggle: toggle },
            h(
              "summary.line.mono",
              faint(clock(record.timestamp, "millisecond")),
              h("span.faint", { title: `Partition ${partition}, offset ${record.offset}` }, id),
              h("span.toned.accent", marked(record.key, page.query.text)),
              record.value ? h("span", marked(record.value, page.query.text)) : faint("no value"),
            ),
            opened.has(id) && recordView(topic, partition, record, !truncated),
          ),
        );
      }),
    ),
  );
}

export function recordPage(page, topic, partitionText, offset) {
  if (!/^\d+$/.test(partitionText) || !/^\d+$/.test(offset))
    throw new Error("The partition and offset must be numbers.");
  const partition = number(partitionText);
  // Records are immutable, so polling stops once the record is found.
  const source = page.poll(async (known) => {
    if (known?.record?.offset === offset) return known;
    const hit = await readRecord(page, topic, partition, offset, largestHit);
    return { ...hit, view: hit?.record.offset === offset && recordView(topic, partition, hit.record, !hit.truncated) };
  });
  return () => [
    heading(`Offset ${offset} of partition ${partition}`, {
      above: [link(["records"], "Records"), faint(" / "), link(["records", topic], topic)],
      below: source.value?.view && `Produced ${clock(source.value.record.timestamp, "millisecond")}`,
    }),
    h(
      "section.card",
      when(
        source,
        ({ view, record }) =>
          view ||
          empty(
            "There is no record at this offset",
            record
              ? "It was deleted or aborted, or the offset holds a transaction marker."
              : "It has not been produced or committed yet.",
            record && link(["records", topic, partition, record.offset], `The next one is at ${record.offset}`),
          ),
      ),
    ),
    commands(command("consume", [topic], { partition, offset, "max-messages": 1, format: "json" })),
  ];
}

export function produceRecord(page, topic) {
  const headersOf = (text) => pairs(text).map(([name, value = ""]) => [name, value]);
  openChangeDialog(page, {
    title: `Produce a record to ${topic.name}`,
    action: "Produce record",
    fields: () => [
      h(
        "div.fields",
        field("Key", "key", { id: "new-key", placeholder: "none" }),
        field("Partition", "partition", { id: "new-partition", type: "number", min: 0, placeholder: "by key" }),
      ),
      field("Value", "value", { rows: 5 }),
      field("Headers", "headers", { rows: 2, placeholder: "name=value", hint: "One per line." }),
    ],
    command: ({ key, value = "", partition, headers }) =>
      `printf '%s\\n' ${quoted(JSON.stringify({ value }))} | ${command("produce", [topic.name], {
        input: "json",
        key,
        partition,
        header: headersOf(headers).map((pair) => pair.join("=")),
      })}`,
    preview({ key, value, partition }) {
      const last = topic.partitions.length - 1;
      if (partition && !topic.partitions[partition]) throw new Error(`Valid partitions are 0 to ${last}.`);
      const destination = partition ? `partition ${partition}` : key ? "the partition of its key" : "any partition";
      const [kind, size] = decoded({ text: value });
      return {
        text: h("p", size ? `Appends ${bytes(size)} of ${kind}` : "Appends an empty value", ` to ${destination}.`),
      };
    },
    async perform({ key, value, partition, headers }) {
      const record = {
        key: key ? { text: key } : undefined,
        value: { text: value },
        headers: headersOf(headers).map(([name, text]) => ({ name, value: { text } })),
      };
      const request = { topic: topic.name, partition: partition ? number(partition) : undefined, records: [record] };
      const [result] = checkResults(await change("Broker/Produce", request));
      return `Produced to partition ${result.partition} at offset ${result.baseOffset}`;
    },
  });
}

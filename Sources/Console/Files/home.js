// The home page: cluster health, traffic and recent events.

import { command } from "./api.js";
import { addSample, chart, historyOf, meter } from "./charts.js";
import { address, ago, bytes, capitalized, clock, count, instant, largest, number, rate, sum } from "./format.js";
import { createTopic } from "./topics.js";
import { button, card, commands, empty, figures, h, link, prose, table, when } from "./view.js";

export function homePage(page) {
  const health = page.poll(() => page.call("Admin/DescribeHealth"));
  const traffic = page.poll(() => loadTraffic(page), 5000);
  const timeline = page.poll(() => loadChanges(page), 5000);
  page.onQuery = page.refresh;

  return () => {
    if (health.error?.isDenied) {
      return [
        healthBanner(health),
        h(
          "section.card",
          empty("You can still use other pages", [
            link(["topics"], "Topics"),
            " and ",
            link(["groups"], "Groups"),
            " list the resources that you may access.",
          ]),
        ),
        commands(command("cluster health")),
      ];
    }
    const now = traffic.error ? undefined : traffic.value;
    return [
      healthBanner(health),
      figures(
        ["Produced", now && rate(now.written), "by producers"],
        ["Consumed", now && rate(now.read), "by consumers"],
        ["Requests", now && `${count(now.requests)}/s`, "produce and fetch"],
        ["Stored", now && bytes(now.stored), "across all replicas"],
      ),
      h(
        "div.columns",
        h(
          "div.stack",
          card(
            "Traffic",
            h("div.row", h("span.legend.accent", "Produced"), h("span.legend.second", "Consumed")),
            when(traffic, () =>
              chart(
                "Bytes produced and consumed per second",
                historyOf("traffic"),
                { read: "second", written: "accent" },
                rate,
                1000,
              ),
            ),
          ),
          card(
            "Busiest partitions",
            link(["topics"], "All topics"),
            when(traffic, ({ partitions }) => busiest(page, partitions, health.value)),
          ),
        ),
        card(
          "Recent events",
          null,
          when(timeline, (found) => changeList(page, found)),
        ),
      ),
      commands(command("cluster health"), command("cluster", [], { balance: true }), command("cluster changes")),
    ];
  };
}

async function loadTraffic(page) {
  const { brokers = [], partitions = [] } = await page.call("Admin/DescribeLoad", { partitions: 12 });
  const rates = { written: sum(brokers, (broker) => broker.bytesIn), read: sum(brokers, (broker) => broker.bytesOut) };
  // Rates are one-minute averages, so the first sample also covers the preceding minute.
  if (!historyOf("traffic").some(({ time }) => time > Date.now() - 60000))
    addSample("traffic", rates, Date.now() - 60000);
  addSample("traffic", rates);
  return {
    ...rates,
    partitions,
    requests: sum(brokers, (broker) => broker.requests),
    stored: sum(brokers, (broker) => broker.bytes),
  };
}

/** Loads the latest events. A response may contain few, because a burst of records is merged into one event. */
async function loadChanges(page) {
  const wanted = Math.min(500, parseInt(page.query.changes) || 6);
  const changes = [];
  let beforeOffset;
  for (let round = 0; round < Math.ceil(wanted / 3) && changes.length < wanted; round++) {
    const response = await page.call("Admin/DescribeChanges", { maxChanges: wanted - changes.length, beforeOffset });
    changes.push(...(response.changes ?? []));
    beforeOffset = response.nextBeforeOffset;
    if (beforeOffset === undefined) break;
  }
  return { changes, wanted, hasOlder: beforeOffset !== undefined && wanted < 500 };
}

const signs = { good: "m5 12.5 4.5 4.5L19 7", warn: "M12 5v9m0 5v.1", bad: "M12 5v9m0 5v.1", plain: "M6 12h12" };

function healthBanner({ value, error }) {
  let [tone, headline, rest] = ["plain", "Checking cluster health…", ""];
  if (error) {
    // A stale healthy status must not stay on the screen.
    headline = error.isDenied ? "Permission denied for cluster health" : "Cluster health is unknown";
    rest = error.message;
  } else if (value) {
    [, headline, rest = ""] = value.summary.match(/^(.*?)(?:: (.*))?$/s);
    if (value.healthy) tone = value.underReplicated > 0 ? "warn" : "good";
    else tone = value.offline > 0 || value.underMinIsr > 0 ? "bad" : "warn";
  }
  return h(
    "header.health",
    { class: headline.length > 36 ? `${tone} long` : tone, "aria-live": "polite" },
    h("svg", { viewBox: "0 0 24 24", "aria-hidden": "true" }, h("path", { d: signs[tone] })),
    h("div", h("h1", prose(capitalized(headline))), h("p", error ? capitalized(rest) : prose(capitalized(rest)))),
  );
}

function busiest(page, partitions, health) {
  const traffic = (partition) => number(partition.bytesIn) + number(partition.bytesOut);
  const busy = partitions
    .filter((partition) => traffic(partition) > 0 && !partition.topic.startsWith("__"))
    .slice(0, 6);
  if (health?.topics === 0) {
    return empty(
      "No topics yet",
      "A topic is a partitioned, ordered log of records.",
      button("Create the first topic", () => createTopic(page), "primary"),
    );
  }
  if (busy.length === 0) return empty("No traffic", "Nothing was produced or consumed in the last minute.");
  const top = largest(busy, traffic);
  return table(
    [
      [
        "Partition",
        ({ topic, partition }) => link(["topics", topic], topic, h("span.faint", ` · ${partition}`)),
        "name",
      ],
      ["Traffic", (partition) => meter("Compared to the busiest", traffic(partition) / top), "wide optional"],
      ["Produced", (partition) => rate(partition.bytesIn), "number"],
      ["Consumed", (partition) => rate(partition.bytesOut), "number"],
    ],
    busy,
    ({ topic, partition }) => `${topic}/${partition}`,
  );
}

function changeList(page, { changes, wanted, hasOlder }) {
  if (changes.length === 0 && !hasOlder)
    return empty("No events yet", "Leader elections and changes to configs, brokers and disks appear here.");
  return [
    h(
      "ol.timeline",
      changes.map((change) => {
        const about = change.topic
          ? ["topics", change.topic]
          : change.kind === "access"
            ? ["access"]
            : change.node !== undefined && ["nodes"];
        return h(
          "li",
          { key: change.offset, class: change.isProblem ? "bad" : "plain" },
          h("div", about ? h("a", { href: address(about) }, change.message) : change.message),
          h(
            "time.small.faint",
            { datetime: instant(change.timestamp), title: `Offset ${change.offset} of the metadata log` },
            `${clock(change.timestamp)} · ${ago(change.timestamp)}`,
          ),
        );
      }),
    ),
    hasOlder && button("Show older", () => page.setQuery({ changes: wanted + 25 }), "small"),
  ];
}

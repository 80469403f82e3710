// Home: how the cluster is in one sentence, its traffic, and what has changed.

import { command } from "./api.js";
import { chart, historyOf, meter, remember } from "./charts.js";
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
        verdict(health),
        h(
          "section.card",
          empty("Other pages show what you may see", [
            link(["topics"], "Topics"),
            " and ",
            link(["groups"], "Groups"),
            " list those that you have a right to.",
          ]),
        ),
        commands(command("cluster health")),
      ];
    }
    const now = traffic.error ? undefined : traffic.value;
    return [
      verdict(health),
      figures(
        ["Written", now && rate(now.written), "by producers"],
        ["Read", now && rate(now.read), "by consumers"],
        ["Requests", now && `${count(now.requests)}/s`, "to write and to read"],
        ["Stored", now && bytes(now.stored), "with all replicas"],
      ),
      h(
        "div.columns",
        h(
          "div.stack",
          card(
            "Traffic",
            h("div.row", h("span.legend.accent", "Written"), h("span.legend.second", "Read")),
            when(traffic, () =>
              chart(
                "Bytes written and read in a second",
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
          "What changed",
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
  // Rates are averages of the last minute, so the first one stands for that minute.
  if (!historyOf("traffic").some(({ time }) => time > Date.now() - 60000))
    remember("traffic", rates, Date.now() - 60000);
  remember("traffic", rates);
  return {
    ...rates,
    partitions,
    requests: sum(brokers, (broker) => broker.requests),
    stored: sum(brokers, (broker) => broker.bytes),
  };
}

/** The newest changes. One answer may have few, because a burst of records counts as one change. */
async function loadChanges(page) {
  const wanted = Math.min(500, parseInt(page.query.changes) || 6);
  const changes = [];
  let beforeOffset;
  for (let round = 0; round < Math.ceil(wanted / 3) && changes.length < wanted; round++) {
    const answer = await page.call("Admin/DescribeChanges", { maxChanges: wanted - changes.length, beforeOffset });
    changes.push(...(answer.changes ?? []));
    beforeOffset = answer.nextBeforeOffset;
    if (beforeOffset === undefined) break;
  }
  return { changes, wanted, hasOlder: beforeOffset !== undefined && wanted < 500 };
}

const signs = { good: "m5 12.5 4.5 4.5L19 7", warn: "M12 5v9m0 5v.1", bad: "M12 5v9m0 5v.1", plain: "M6 12h12" };

function verdict({ value, error }) {
  let [tone, headline, rest] = ["plain", "Looking at the cluster…", ""];
  if (error) {
    // An old "All is well" must not stay on the screen.
    headline = error.isDenied ? "You have no right to see how the cluster is" : "The state of the cluster is not known";
    rest = error.message;
  } else if (value) {
    [, headline, rest = ""] = value.summary.match(/^(.*?)(?:: (.*))?$/s);
    if (value.healthy) tone = value.underReplicated > 0 ? "warn" : "good";
    else tone = value.offline > 0 || value.underMinIsr > 0 ? "bad" : "warn";
  }
  return h(
    "header.verdict",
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
      "A topic holds records in the order in which they were written.",
      button("Create the first topic", () => createTopic(page), "primary"),
    );
  }
  if (busy.length === 0) return empty("All quiet", "Nothing was written or read in the last minute.");
  const top = largest(busy, traffic);
  return table(
    [
      [
        "Partition",
        ({ topic, partition }) => link(["topics", topic], topic, h("span.faint", ` · ${partition}`)),
        "name",
      ],
      ["Traffic", (partition) => meter("Compared to the busiest", traffic(partition) / top), "wide optional"],
      ["Written", (partition) => rate(partition.bytesIn), "number"],
      ["Read", (partition) => rate(partition.bytesOut), "number"],
    ],
    busy,
    ({ topic, partition }) => `${topic}/${partition}`,
  );
}

function changeList(page, { changes, wanted, hasOlder }) {
  if (changes.length === 0 && !hasOlder)
    return empty("Nothing yet", "Elections, configs, brokers and disks show up here.");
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

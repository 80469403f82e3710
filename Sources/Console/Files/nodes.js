// The nodes page: brokers and disks, the controller quorum, and the cordon and drain dialogs.

import { change, checkResults, command } from "./api.js";
import { meter } from "./charts.js";
import { openChangeDialog } from "./dialogs.js";
import { ago, bytes, capitalized, count, duration, plural, rate } from "./format.js";
import { badge, button, card, commands, facts, faint, h, heading, note, prose, table, when } from "./view.js";

export function nodesPage(page) {
  const health = page.poll(async () => (await page.call("Admin/DescribeHealth")).nodes ?? []);
  // A broker describes all brokers from its local metadata, even without an active controller.
  const own = page.poll(() => page.call("Admin/DescribeNode"));
  const load = page.poll(() => page.call("Admin/DescribeLoad"), 5000);
  const quorum = page.poll(() => page.call("Quorum/DescribeQuorum", {}, { timeout: 4000 }));
  const healthOf = (id, role) =>
    health.error ? undefined : health.value?.find((node) => node.id === id && node.role === role);

  return () => [
    heading("Nodes", { below: load.value?.balancerStatus ?? "\u00a0" }),
    when(own, ({ brokers = [], quorum: view }) => [
      h(
        "div.stack",
        brokers.map((broker) =>
          brokerCard(
            page,
            broker,
            healthOf(broker.id, "broker"),
            load.value?.brokers?.find(({ id }) => id === broker.id),
          ),
        ),
      ),
      controllerCard(quorum, view, brokers, healthOf),
    ]),
    commands(command("cluster"), command("cluster", [], { balance: true }), command("quorum replication")),
  ];
}

function safeToStop(node) {
  if (!node) return faint("Unknown");
  if (node.safeToStop) return h("strong.toned.good", "Yes");
  return [h("strong.toned.warn", "No"), node.unsafeReason && h("span.small.faint", " · ", prose(node.unsafeReason))];
}

function diskView({ path, error, totalBytes, freeBytes, fullInSeconds }) {
  if (error) return note("bad", h("p", h("code", path), ` has failed: ${error}`));
  const share = totalBytes ? 1 - freeBytes / totalBytes : 0;
  const tone = share > 0.95 || fullInSeconds < 3600 ? "bad" : share > 0.85 || fullInSeconds < 86400 ? "warn" : "accent";
  return h(
    "div.disk",
    { key: path },
    h("code.faint", { title: path }, path),
    meter(`Disk usage of ${path}`, share, tone),
    h(
      "div.row.small",
      h("span", totalBytes ? `${bytes(freeBytes)} free of ${bytes(totalBytes)}` : "Not measured yet"),
      h(
        "span.end",
        { class: tone === "accent" ? "faint" : `toned ${tone}` },
        fullInSeconds === undefined ? "not filling up" : `full in ${duration(1000 * fullInSeconds)}`,
      ),
    ),
  );
}

function brokerCard(page, broker, node, load) {
  const isDown = broker.fenced || node?.reachable === false;
  const state =
    node?.reachable === false ? badge("bad", "down") : broker.fenced ? badge("bad", "fenced") : badge("good", "active");
  const known = (format, value) => (isDown || load?.reportAgeMs === undefined ? "–" : format(value));
  const details = [`${broker.host}:${broker.port}`, broker.rack && `rack ${broker.rack}`, node?.version];
  return h(
    "section.card.broker",
    { key: broker.id, "aria-label": `Broker ${broker.id}` },
    h(
      "div",
      h(
        "div.row",
        h("h2", `Broker ${broker.id}`),
        state,
        broker.cordoned && badge("warn", broker.replicas ? "cordoned" : "cordoned and empty"),
      ),
      h("p.small.faint", details.filter(Boolean).join(" · ")),
    ),
    facts(
      ["Leaders", count(broker.leaders)],
      ["Replicas", count(broker.replicas)],
      ["Stored", known(bytes, load?.bytes)],
      ["Produced", known(rate, load?.bytesIn)],
    ),
    h("div.stack", node?.disks?.map(diskView)),
    node?.problems?.map((text) => note("warn", h("p", prose(capitalized(text))))),
    h(
      "footer.row",
      isDown
        ? h("p", "Restart the broker. If it is permanently lost, drain it.")
        : h("p", "Safe to stop? ", safeToStop(node)),
      button(broker.cordoned ? "Uncordon" : "Cordon", () => cordon(page, broker), "small"),
      button("Drain", () => drain(page, broker), "small"),
    ),
  );
}

function controllerCard(source, view, brokers, healthOf) {
  // Without a leader, DescribeQuorum fails, so the voters come from this broker's local view.
  const quorum = source.error ? undefined : source.value;
  const observers = (quorum?.observers ?? []).filter(({ id }) => !brokers.some((broker) => broker.id === id));
  const rows = [...(quorum?.voters ?? view?.voters ?? []), ...observers];
  const nodeOf = ({ id }) => healthOf(id, "controller");
  function role(controller) {
    if (nodeOf(controller)?.reachable === false) return badge("bad", "down");
    if (controller.id === quorum?.leaderId) return badge("accent", "leader");
    return badge("plain", observers.includes(controller) ? "observer" : quorum ? "follower" : "voter");
  }
  const summary = quorum
    ? `Epoch ${quorum.leaderEpoch} · high watermark ${count(quorum.highWatermark)}`
    : `Last known epoch ${view?.leaderEpoch ?? 0}`;
  return card(
    "Controllers",
    h("span.small.faint", summary),
    source.error?.status > 0 && h("div.above", note("bad", h("p", capitalized(source.error.message)))),
    rows.flatMap((row) =>
      (nodeOf(row)?.problems ?? []).map((text) =>
        h("div.above", note("warn", h("p", `Controller ${row.id}: `, prose(text)))),
      ),
    ),
    table(
      [
        ["ID", ({ id }) => h("strong", id)],
        ["Role", role],
        ["Address", ({ host, port }) => host && `${host}:${port}`, "optional"],
        ["Log end offset", ({ logEndOffset }) => (logEndOffset >= 0 ? count(logEndOffset) : "–"), "number optional"],
        ["Lag", ({ lag }) => (lag === undefined ? "–" : count(lag)), "number"],
        ["Last caught up", ({ lastCaughtUpTimestamp: time }) => (time ? ago(time) : "–"), "number optional"],
        ["Safe to stop?", (row) => (nodeOf(row)?.reachable === false ? "–" : safeToStop(nodeOf(row))), "text"],
      ],
      rows,
      ({ id, directoryId }) => `${id}/${directoryId}`,
    ),
  );
}

function setCordon(id, isCordoned) {
  const changes = [{ name: "cordoned.log.dirs", ...(isCordoned ? { value: "*" } : { operation: "DELETE" }) }];
  return change("Admin/AlterConfigs", {
    resourceType: "CONFIG_RESOURCE_TYPE_BROKER",
    resourceName: String(id),
    changes,
  });
}

function cordon(page, { id, cordoned, replicas }) {
  const verb = cordoned ? "Uncordon" : "Cordon";
  openChangeDialog(page, {
    title: `${verb} broker ${id}`,
    action: `${verb} broker`,
    command: () => command(`cluster ${verb.toLowerCase()}`, [id]),
    preview: () => ({
      text: h(
        "p",
        cordoned
          ? `Broker ${id} will receive new replicas again.`
          : `Broker ${id} will receive no new replicas. It continues to serve its ${plural(replicas, "replica")}.`,
      ),
    }),
    async perform() {
      await setCordon(id, !cordoned);
      return `${verb}ed broker ${id}`;
    },
  });
}

function drain(page, { id }) {
  const plan = async () => ({ moves: [], ...(await page.call("Admin/PlanDrain", { brokers: [id] })) });
  openChangeDialog(page, {
    title: `Drain broker ${id}`,
    action: "Drain broker",
    isDangerous: true,
    command: () => command("partition reassign", [], { drain: id }),
    async preview() {
      const { moves, bytes: size } = await plan();
      if (moves.length === 0) return { text: h("p", `Broker ${id} has no replicas to move. It will be cordoned.`) };
      return {
        text: [
          h(
            "p",
            `Cordons broker ${id}, and `,
            h("strong", `moves ${plural(moves.length, "partition")}`),
            ` to other brokers, which copy ${bytes(size)}.`,
          ),
          h("p", "Partitions stay available. The reassignment continues even if you close this tab."),
          h(
            "details.more",
            h("summary", moves.length > 200 ? "First 200 reassignments" : "Reassignments"),
            table(
              [
                ["Partition", ({ topic, partition }) => `${topic} · ${partition}`, "text"],
                ["From", ({ from }) => from?.join(", ")],
                ["To", ({ replicas }) => replicas.join(", ")],
                ["Size", (move) => bytes(move.bytes), "number"],
              ],
              moves.slice(0, 200),
            ),
          ),
        ],
      };
    },
    async perform() {
      // Plan again after cordoning, because the broker may have received replicas since the preview.
      await setCordon(id, true);
      const reassignments = (await plan()).moves.map(({ topic, partition, replicas }) => ({
        topic,
        partition,
        replicas,
        pinning: "KEEP",
      }));
      for (let first = 0; first < reassignments.length; first += 500) {
        checkResults(
          await change("Admin/AlterPartitionReassignments", { reassignments: reassignments.slice(first, first + 500) }),
        );
      }
      return `Draining broker ${id}. The drain is complete when it has no replicas left.`;
    },
  });
}

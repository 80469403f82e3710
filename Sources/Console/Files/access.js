// Access: who may do what, and why somebody may or may not do something.

import { command, isSignedIn, session } from "./api.js";
import { byName, capitalized, clock, count, rate } from "./format.js";
import {
  badge,
  card,
  commands,
  empty,
  faint,
  field,
  filterBox,
  h,
  heading,
  matchesFilter,
  note,
  paged,
  table,
  valuesOf,
  when,
} from "./view.js";

const operations = [
  "read",
  "write",
  "create",
  "delete",
  "alter",
  "describe",
  "describe-configs",
  "alter-configs",
  "idempotent-write",
  "cluster-action",
];
const resourceTypes = ["topic", "group", "transactional-id", "cluster"];
const modes = {
  off: ["warn", "Rules are not enforced", "Everybody who can call this broker may do everything."],
  log: ["warn", "Rules are only logged", "What they would deny is written to the broker's log, and allowed."],
  enforce: ["good", "Rules are enforced", "What no rule allows is denied, except to super users."],
};

export function accessPage(page) {
  const access = page.poll(
    async () => ({ acls: [], credentials: [], roles: [], quotas: [], ...(await page.call("Access/DescribeAccess")) }),
    10000,
  );
  const denials = page.poll(async () => (await page.call("Access/DescribeDenials")).denials ?? [], 5000);
  const { caller } = session;
  const { user, operation = "read", type = "topic", name, host } = page.query;
  const isAsked = user && (name || type === "cluster");
  const question = { user, operation, host, resourceType: type, resourceName: type === "cluster" ? "" : name };
  const answer = isAsked && page.poll(() => page.call("Access/ExplainAccess", question), 10000);
  const [tone, mode, meaning] = modes[caller.authorization] ?? modes.enforce;

  function submit(event) {
    event.preventDefault();
    page.go(["access"], valuesOf(event.target));
  }

  return () => [
    heading("Access", { below: [badge(tone, mode), meaning] }),
    card(
      "Why is something allowed or denied?",
      null,
      h(
        "form.stack",
        { onsubmit: submit },
        h(
          "div.fields.question",
          field("User", "user", { value: user ?? (isSignedIn() ? caller.user : ""), required: true }),
          field("Operation", "operation", { value: operation, options: operations.map((option) => [option]) }),
          field("Kind", "type", { value: type, options: resourceTypes.map((option) => [option]) }),
          field("Name", "name", { value: name, placeholder: "orders" }),
          field("From the address", "host", { value: host, placeholder: "any" }),
          h("button.primary", { id: "explain" }, "Explain"),
        ),
        h(
          "div",
          { role: "status" },
          user && !isAsked && note("plain", h("p", `Give the name of the ${type}.`)),
          answer && when(answer, (found) => explanation(question, found)),
        ),
      ),
    ),
    when(access, (found) => [
      card("Rules", found.acls.length > 0 && filterBox(page, "Filter rules"), ruleTable(page, found.acls)),
      card(
        "Denied lately",
        h("span.small.faint", "at this broker"),
        when(denials, (all) => denialList(page, all)),
      ),
      h("div.cards", card("Users", null, userTable(page, found)), card("Quotas", null, quotaTable(page, found.quotas))),
    ]),
    commands(
      isAsked &&
        command("acl explain", [], {
          user,
          operation,
          host,
          ...(resourceTypes.includes(type) && { [type]: type === "cluster" || name }),
        }),
      command("acl list"),
      command("user list"),
      command("quota list"),
    ),
  ];
}

// Reasons hold names that strangers have chosen, so no part of one is set apart as a command.
function denialList(page, denials) {
  if (denials.length === 0) return h("p.faint", "This broker has denied nothing since it started.");
  const { rows, pager } = paged(page, denials, "denials", 5);
  return [
    h(
      "ol.timeline",
      rows.map(({ timestamp, host, event, reason = "" }) =>
        h(
          "li",
          { key: `${timestamp} ${reason}`, class: event === "denied" ? "bad" : "warn" },
          h("p", capitalized(reason)),
          h("p.small.faint", [clock(timestamp), event, host && `from ${host}`].filter(Boolean).join(" · ")),
        ),
      ),
    ),
    pager,
  ];
}

function explanation({ user, operation, resourceType, resourceName }, { allowed, reason = "", authorization }) {
  const thing = resourceType === "cluster" ? "the cluster" : `the ${resourceType} ${resourceName}`;
  return note(
    allowed ? "good" : "bad",
    h("p", h("strong", `${allowed ? "Allowed" : "Denied"}: ${user} may ${allowed ? "" : "not "}${operation} ${thing}`)),
    h("p", capitalized(reason)),
    !allowed &&
      authorization !== "enforce" &&
      h("p.faint", "This is what the rules say. This broker does not enforce them."),
  );
}

function ruleTable(page, rules) {
  if (rules.length === 0) return empty("No rules", ["They are made with ", h("code", "millrace acl add"), "."]);
  // Rules that differ only in their operation share a row.
  const keyOf = ({ operation, ...rest }) => JSON.stringify(rest);
  const merged = [...Map.groupBy(rules, keyOf)]
    .map(([key, same]) => ({ ...same[0], key, operations: same.map((rule) => rule.operation) }))
    .filter((rule) => matchesFilter(page, `${rule.principal} ${rule.resourceName ?? ""}`))
    .sort((a, b) => byName(a.principal, b.principal));
  if (merged.length === 0) return empty("No rule is about such a name");
  const { rows, pager } = paged(page, merged);
  function resource({ resourceType: type, resourceName: name, prefix }) {
    if (type === "cluster") return "the cluster";
    if (name === "*" && !prefix) return `every ${type}`;
    return [faint(prefix ? `${type}s that begin with ` : `${type} `), name];
  }
  return [
    table(
      [
        [
          "Who",
          ({ principal }) =>
            principal === "User:*" ? "everybody" : principal.replace(/^User:/, "").replace(/^Role:/, "role "),
          "name",
        ],
        ["May", (rule) => [rule.deny && [badge("bad", "never"), " "], rule.operations.join(", ")], "text"],
        ["What", (rule) => [resource(rule), rule.host && rule.host !== "*" && [faint(" from "), rule.host]], "text"],
      ],
      rows,
      ({ key }) => key,
    ),
    pager,
  ];
}

function userTable(page, { credentials, roles }) {
  const withPassword = new Set(credentials.map(({ user }) => user));
  const rolesOf = new Map(roles.map((entry) => [entry.user, entry.roles]));
  const names = [...new Set([...withPassword, ...rolesOf.keys()])].sort(byName);
  if (names.length === 0) return empty("No users", ["They are made with ", h("code", "millrace user create"), "."]);
  const { rows, pager } = paged(page, names, "users", 20);
  return [
    table(
      [
        ["User", (name) => name, "name"],
        ["Password", (name) => (withPassword.has(name) ? "yes" : faint("none"))],
        ["Roles", (name) => rolesOf.get(name)?.join(", ") || faint("none"), "text"],
      ],
      rows,
      (name) => name,
    ),
    pager,
  ];
}

function quotaTable(page, quotas) {
  if (quotas.length === 0) return empty("No quotas", ["They are set with ", h("code", "millrace quota set"), "."]);
  const named = (kind, name) => name && (name === "*" ? `each ${kind}` : `${kind} ${name}`);
  const kinds = { producer_byte_rate: "writes", consumer_byte_rate: "reads", request_rate: "requests" };
  const { rows, pager } = paged(page, quotas, "quotas", 20);
  return [
    table(
      [
        [
          "Who",
          ({ user, clientId }) => [named("user", user), named("client", clientId)].filter(Boolean).join(" as "),
          "name",
        ],
        ["What", ({ name }) => kinds[name] ?? name],
        [
          "At each broker",
          ({ name, perSecond }) => (name === "request_rate" ? `${count(perSecond)}/s` : rate(perSecond)),
          "number",
        ],
      ],
      rows,
    ),
    pager,
  ];
}

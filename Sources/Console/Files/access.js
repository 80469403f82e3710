// The access page: ACLs, users, quotas, recent denials and the permission checker.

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
  off: ["warn", "ACLs are not enforced", "Any client that can reach this broker can perform any operation."],
  log: ["warn", "ACL violations are only logged", "The broker logs requests that ACLs would deny, and allows them."],
  enforce: ["good", "ACLs are enforced", "Operations that no ACL allows are denied, except for super users."],
};

export function accessPage(page) {
  const access = page.poll(
    async () => ({ acls: [], credentials: [], roles: [], quotas: [], ...(await page.call("Access/DescribeAccess")) }),
    10000,
  );
  const denials = page.poll(async () => (await page.call("Access/DescribeDenials")).denials ?? [], 5000);
  const { caller } = session;
  const { user, operation = "read", type = "topic", name, host } = page.query;
  const hasQuery = user && (name || type === "cluster");
  const request = { user, operation, host, resourceType: type, resourceName: type === "cluster" ? "" : name };
  const result = hasQuery && page.poll(() => page.call("Access/ExplainAccess", request), 10000);
  const [tone, mode, meaning] = modes[caller.authorization] ?? modes.enforce;

  function submit(event) {
    event.preventDefault();
    page.go(["access"], valuesOf(event.target));
  }

  return () => [
    heading("Access", { below: [badge(tone, mode), meaning] }),
    card(
      "Check a permission",
      null,
      h(
        "form.stack",
        { onsubmit: submit },
        h(
          "div.fields.permission-check",
          field("User", "user", { value: user ?? (isSignedIn() ? caller.user : ""), required: true }),
          field("Operation", "operation", { value: operation, options: operations.map((option) => [option]) }),
          field("Resource type", "type", { value: type, options: resourceTypes.map((option) => [option]) }),
          field("Name", "name", { value: name, placeholder: "orders" }),
          field("Client address", "host", { value: host, placeholder: "any" }),
          h("button.primary", { id: "explain" }, "Explain"),
        ),
        h(
          "div",
          { role: "status" },
          user && !hasQuery && note("plain", h("p", `Enter the name of the ${type}.`)),
          result && when(result, (found) => explanation(request, found)),
        ),
      ),
    ),
    when(access, (found) => [
      card("ACLs", found.acls.length > 0 && filterBox(page, "Filter ACLs"), ruleTable(page, found.acls)),
      card(
        "Recent denials",
        h("span.small.faint", "on this broker"),
        when(denials, (all) => denialList(page, all)),
      ),
      h("div.cards", card("Users", null, userTable(page, found)), card("Quotas", null, quotaTable(page, found.quotas))),
    ]),
    commands(
      hasQuery &&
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

// Reasons contain untrusted names, so no part of them is formatted as a command.
function denialList(page, denials) {
  if (denials.length === 0) return h("p.faint", "This broker has denied no requests since it started.");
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
      h("p.faint", "This is the result of the ACLs, but this broker does not enforce them."),
  );
}

function ruleTable(page, rules) {
  if (rules.length === 0) return empty("No ACLs", ["Create them with ", h("code", "millrace acl add"), "."]);
  // ACLs that differ only in their operation share a row.
  const keyOf = ({ operation, ...rest }) => JSON.stringify(rest);
  const merged = [...Map.groupBy(rules, keyOf)]
    .map(([key, same]) => ({ ...same[0], key, operations: same.map((rule) => rule.operation) }))
    .filter((rule) => matchesFilter(page, `${rule.principal} ${rule.resourceName ?? ""}`))
    .sort((a, b) => byName(a.principal, b.principal));
  if (merged.length === 0) return empty("No matching ACLs");
  const { rows, pager } = paged(page, merged);
  function resource({ resourceType: type, resourceName: name, prefix }) {
    if (type === "cluster") return "the cluster";
    if (name === "*" && !prefix) return `every ${type}`;
    return [faint(prefix ? `${type}s with prefix ` : `${type} `), name];
  }
  return [
    table(
      [
        [
          "Principal",
          ({ principal }) =>
            principal === "User:*" ? "all users" : principal.replace(/^User:/, "").replace(/^Role:/, "role "),
          "name",
        ],
        ["Operations", (rule) => [rule.deny && [badge("bad", "deny"), " "], rule.operations.join(", ")], "text"],
        [
          "Resource",
          (rule) => [resource(rule), rule.host && rule.host !== "*" && [faint(" from "), rule.host]],
          "text",
        ],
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
  if (names.length === 0) return empty("No users", ["Create them with ", h("code", "millrace user create"), "."]);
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
  if (quotas.length === 0) return empty("No quotas", ["Set them with ", h("code", "millrace quota set"), "."]);
  const named = (kind, name) => name && (name === "*" ? `each ${kind}` : `${kind} ${name}`);
  const kinds = { producer_byte_rate: "produce", consumer_byte_rate: "fetch", request_rate: "requests" };
  const { rows, pager } = paged(page, quotas, "quotas", 20);
  return [
    table(
      [
        [
          "Principal",
          ({ user, clientId, ip }) =>
            [named("user", user), named("client", clientId), named("address", ip)].filter(Boolean).join(" as "),
          "name",
        ],
        ["Quota", ({ name }) => kinds[name] ?? name],
        [
          "Limit per broker",
          ({ name, perSecond, fractionalLimit }) =>
            name.endsWith("byte_rate")
              ? rate(perSecond)
              : `${fractionalLimit || count(perSecond)}${name === "request_percentage" ? "%" : "/s"}`,
          "number",
        ],
      ],
      rows,
    ),
    pager,
  ];
}

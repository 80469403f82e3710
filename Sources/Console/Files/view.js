// A minimal virtual DOM, and the components that pages share.
//
// Text only ever becomes a text node or an attribute value, so records and names can't inject markup.

import { address, capitalized, count, visible } from "./format.js";

/**
 * Creates a virtual element, such as `h("a.button", { href }, "Open")`. The attributes are optional.
 *
 * `key` identifies it among its siblings, `style` is an object, and `on…` are handlers. Children are elements,
 * strings, numbers or arrays of these. `false`, `null` and `undefined` render nothing.
 */
export function h(selector, ...children) {
  const [first] = children;
  const hasAttributes = first?.constructor === Object && !first.tag;
  const { key, ...attributes } = hasAttributes ? children.shift() : {};
  const [tag, ...classes] = selector.split(".");
  attributes.class = [...classes, attributes.class].filter(Boolean).join(" ") || undefined;
  return { tag, key, attributes, children };
}

/** Updates the children of `parent` to match `content`. Reused elements keep their focus, selection and input. */
export function render(parent, content) {
  const focused = document.activeElement;
  updateChildren(parent, [content]);
  // An element loses focus when it is reordered.
  if (focused?.isConnected && focused !== document.activeElement) focused.focus({ preventScroll: true });
}

/** Keys each child by its path in the nested arrays, so that adding or removing one does not shift the others. */
function flatten(children, path = "", flat = []) {
  children.forEach((child, index) => {
    if (Array.isArray(child)) flatten(child, `${path}${index}.`, flat);
    else if (child?.tag) flat.push([`${path}${child.key ?? index} ${child.tag}`, child]);
    else if (child || child === 0) flat.push([`${path}${index}`, String(child)]);
  });
  return flat;
}

function updateChildren(parent, children) {
  const wanted = flatten(children);
  const renderKeys = new Set(wanted.map(([renderKey]) => renderKey));
  const kept = new Map();
  for (const node of [...parent.childNodes]) {
    if (renderKeys.has(node.renderKey) && !kept.has(node.renderKey)) kept.set(node.renderKey, node);
    else node.remove();
  }
  let next = parent.firstChild;
  for (const [renderKey, child] of wanted) {
    const node = kept.get(renderKey) ?? create(parent, child);
    kept.delete(renderKey);
    node.renderKey = renderKey;
    if (child.tag) {
      updateAttributes(node, child.attributes);
      updateChildren(node, child.children);
    } else if (node.source !== child) {
      node.source = child;
      node.data = visible(child);
    }
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
  }
}

function create(parent, { tag }) {
  if (!tag) return document.createTextNode("");
  const isDrawing = tag === "svg" || parent instanceof SVGElement;
  return isDrawing ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
}

function updateAttributes(element, attributes) {
  const before = element.described ?? {};
  for (const name of Object.keys({ ...before, ...attributes })) {
    const value = attributes[name];
    if (value === before[name]) continue;
    if (name.startsWith("on")) element[name] = value;
    else if (name === "style") Object.entries(value ?? {}).forEach((entry) => element.style.setProperty(...entry));
    else if (value === undefined || value === null || value === false) element.removeAttribute(name);
    else element.setAttribute(name, value === true ? "" : value);
  }
  element.described = attributes;
}

// Components

export const link = (path, ...content) => h("a", { href: address(path) }, content);
export const button = (label, onclick, className) => h("button", { type: "button", class: className, onclick }, label);
export const badge = (tone, text) => h("span.badge", { class: tone }, text);
export const note = (tone, ...content) => h("div.note", { class: tone }, content);
export const faint = (...content) => h("span.faint", content);

/** Renders a command that wraps between words, but not at the dashes of an option. */
const code = (text) =>
  h(
    "code",
    text.split(/(\s+)/).map((part, index) => (index % 2 ? part : h("span.word", part))),
  );

/**
 * Renders a health message, formatting text between backticks as commands.
 *
 * Do not use this for errors or change events: they contain untrusted names and values, which may include backticks.
 */
export const prose = (text) => text.split("`").map((part, index) => (index % 2 ? code(part) : part));

export function heading(title, { above, below, actions } = {}) {
  return h(
    "header.heading",
    h("div", above && h("div.small", above), h("h1", title), below && h("div.row.faint", below)),
    actions && h("div.row", actions),
  );
}

export function card(title, aside, ...content) {
  return h("section.card", { "aria-label": title }, h("header", h("h2", title), aside), content);
}

/** Renders the headline numbers of a page from `[label, value, remark]` items. */
export function figures(...items) {
  return h(
    "dl.figures",
    items.map(([label, value, remark]) =>
      h("div", h("dt", label), h("dd.figure", value ?? "–"), h("dd.small.faint", remark ?? "\u00a0")),
    ),
  );
}

export const facts = (...items) =>
  h(
    "dl.facts",
    items.map(([label, value]) => h("div", h("dt", label), h("dd", value))),
  );

export function empty(title, text, action) {
  return h("div.empty", h("strong", title), text && h("p.faint", text), action);
}

export function problem(error) {
  const text = h("p", capitalized(error.message));
  if (!error.isDenied) return note(error.isMissing ? "plain" : "bad", text);
  return note("plain", h("strong", "Permission denied"), text);
}

/** Renders a `page.poll` result or its error. The last value stays visible during a transient failure. */
export function when({ value, error }, draw) {
  if (error && (value === undefined || error.isDenied || error.isMissing)) return problem(error);
  if (value === undefined) return h("p.waiting", "Loading…");
  const isStale = error && error.status !== 0;
  return [isStale && note("warn", h("p", "This may be out of date: ", error.message)), draw(value)];
}

/**
 * Renders a table. A column is `[title, cell, classes]`, where `cell` renders the value for one row.
 *
 * The class "optional" hides a column on phones. An optional fourth element has attributes for the header.
 */
export function table(columns, rows, keyOf) {
  const shown = columns.filter(Boolean);
  return h(
    "div.scroll",
    h(
      "table",
      h(
        "thead",
        h(
          "tr",
          shown.map(([title, , className, more]) => h("th", { scope: "col", class: className, ...more }, title)),
        ),
      ),
      h(
        "tbody",
        rows.map((row) =>
          h(
            "tr",
            { key: keyOf?.(row) },
            shown.map(([, cell, className]) => h("td", { class: className }, cell(row))),
          ),
        ),
      ),
    ),
  );
}

/** Returns the page of a list that the URL selects, and the pagination controls. */
export function paged(page, items, parameter = "page", size = 50) {
  const last = Math.max(1, Math.ceil(items.length / size));
  const current = Math.min(last, Math.max(1, parseInt(page.query[parameter]) || 1));
  const rows = items.slice((current - 1) * size, current * size);
  const pageButton = (label, to) =>
    h(
      "button.small",
      {
        type: "button",
        "aria-disabled": String(to < 1 || to > last),
        onclick: () => to >= 1 && to <= last && page.setQuery({ [parameter]: to > 1 && to }),
      },
      label,
    );
  const first = (current - 1) * size + 1;
  const pager =
    last > 1 &&
    h(
      "div.row.pager",
      h("span.small.faint", `${count(first)}–${count(first + rows.length - 1)} of ${count(items.length)}`),
      pageButton("Previous", current - 1),
      pageButton("Next", current + 1),
    );
  return { rows, pager };
}

/** Renders a filter input bound to the URL parameter `filter`. */
export function filterBox(page, label) {
  return h("input", {
    type: "search",
    "aria-label": label,
    placeholder: label,
    value: page.query.filter,
    "data-shortcut": true,
    oninput: (event) => page.setQuery({ filter: event.target.value, page: undefined }),
  });
}

export const matchesFilter = (page, name) => name.toLowerCase().includes((page.query.filter ?? "").toLowerCase());

/** Renders a labeled control: a select with `options` (`[value, label]`), a textarea with `rows`, or else an input. */
export function field(label, name, { hint, options, value, ...attributes } = {}) {
  const id = attributes.id ?? `field-${name}`;
  const common = { id, name, autocomplete: "off", autocapitalize: "off", spellcheck: "false", ...attributes };
  if (hint) common["aria-describedby"] = `${id}-hint`;
  let control = h("input", { ...common, value });
  if (attributes.rows) control = h("textarea", common, value);
  if (options) {
    control = h(
      "select",
      common,
      options.map(([option, text = option]) =>
        h("option", { key: `=${option}`, value: option, selected: String(option) === String(value) }, text),
      ),
    );
  }
  return h(
    "div.field",
    { key: name },
    h("label", { for: id }, label),
    control,
    hint && h("small", { id: `${id}-hint` }, hint),
  );
}

export const valuesOf = (form) => Object.fromEntries(new FormData(form));

let noticeTimer;

/** Shows a notification for a few seconds. */
export function notify(text) {
  const notice = document.getElementById("notice");
  render(notice, text);
  clearTimeout(noticeTimer);
  noticeTimer = setTimeout(() => render(notice, null), 6000);
}

export function copyButton(label, textOf, className = "small") {
  return button(
    label,
    async ({ currentTarget }) => {
      const text = textOf();
      try {
        await navigator.clipboard.writeText(text);
      } catch {
        // Without TLS, only the legacy clipboard API is available.
        const area = Object.assign(document.createElement("textarea"), { value: text, className: "unseen" });
        currentTarget.after(area);
        area.select();
        document.execCommand("copy");
        area.remove();
        currentTarget.focus();
      }
      notify("Copied");
    },
    className,
  );
}

export const commandLine = (line) =>
  h(
    "div.command",
    code(line),
    copyButton("Copy", () => line, "small quiet"),
  );

/** Renders the equivalent CLI commands at the bottom of a page. */
export function commands(...lines) {
  return h(
    "section.commands",
    { "aria-label": "Command line" },
    h("h3", "Equivalent CLI commands"),
    h("div", lines.filter(Boolean).map(commandLine)),
  );
}

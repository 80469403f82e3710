// The router, the polling of the current page, and the surrounding layout.

import { accessPage } from "./access.js";
import { call, canSignIn, canUnlock, identify, isSignedIn, mayChange, session, signOut, unlock } from "./api.js";
import { openSignIn, permissionButton, signInForm } from "./dialogs.js";
import { address, clock, visible } from "./format.js";
import { groupPage, groupsPage } from "./groups.js";
import { homePage } from "./home.js";
import { nodesPage } from "./nodes.js";
import { queuePage } from "./queues.js";
import { recordPage } from "./record.js";
import { chooseTopicPage, recordsPage } from "./records.js";
import { topicPage } from "./topic.js";
import { topicsPage } from "./topics.js";
import { badge, button, empty, h, link, note, problem, render, when } from "./view.js";

// A page is a function that takes a `Page` and the URL segments that match the wildcards. It starts loading its data
// and returns its render function. The second column is its navigation entry.
const routes = [
  ["", "home", homePage],
  ["topics", "topics", topicsPage],
  ["topics/*", "topics", topicPage],
  ["records", "records", chooseTopicPage],
  ["records/*", "records", recordsPage],
  ["records/*/*/*", "records", recordPage],
  ["groups", "groups", groupsPage],
  ["groups/*", "groups", groupPage],
  ["queues/*", "groups", queuePage],
  ["nodes", "nodes", nodesPage],
  ["access", "access", accessPage],
];

const main = document.getElementById("page");

/** The context of the current page. Its calls and timers are canceled when another page opens. */
class Page {
  #controller = new AbortController();
  #sleepers = new Set();
  #refreshes = 0;
  #isRedrawDue = false;
  signal = this.#controller.signal;
  draw = () => null;

  constructor(path, query) {
    this.path = path;
    this.query = query;
  }

  call = (method, request, options) => call(method, request, { signal: this.signal, ...options });

  /**
   * Runs `load` now and periodically, and returns a `{ value, error }` object that tracks the latest result.
   *
   * Slow loads are repeated less often, and hidden tabs do not poll. `interval` is in
   * milliseconds, or is a function that computes it from the latest value.
   */
  poll(load, interval = 3000) {
    const source = { value: undefined, error: undefined };
    (async () => {
      while (!this.signal.aborted) {
        const [start, refreshes] = [performance.now(), this.#refreshes];
        try {
          Object.assign(source, { value: await load(source.value), error: undefined });
        } catch (error) {
          source.error = error;
        }
        this.redraw();
        // A request that started before a change may not reflect it.
        if (refreshes !== this.#refreshes) continue;
        // The broker logs each denial, so denied calls are rarely retried.
        if (source.error) await this.#sleep(source.error.isDenied ? 60000 : 2000);
        else {
          const wanted = typeof interval === "function" ? interval(source.value) : interval;
          await this.#sleep(Math.max(wanted, Math.min(2 * (performance.now() - start), 10000)));
        }
        while (document.hidden && !this.signal.aborted) await this.#sleep(60000);
      }
    })();
    return source;
  }

  #sleep(milliseconds) {
    return new Promise((resolve) => {
      const wake = () => (clearTimeout(timer), this.#sleepers.delete(wake), resolve());
      const timer = setTimeout(wake, milliseconds);
      this.#sleepers.add(wake);
    });
  }

  /** Reloads all data immediately. */
  refresh = () => {
    this.#refreshes++;
    this.#sleepers.forEach((wake) => wake());
  };

  redraw = () => {
    if (this.#isRedrawDue) return;
    this.#isRedrawDue = true;
    setTimeout(() => {
      this.#isRedrawDue = false;
      if (!this.signal.aborted) render(main, this.draw());
    });
  };

  /** Updates the URL parameters without reopening the page. */
  setQuery(changes) {
    Object.assign(this.query, changes);
    history.replaceState(null, "", address(this.path, this.query));
    this.onQuery?.();
    this.redraw();
  }

  /** Navigates to a page, reopening it if it is the current one. */
  go(path, query) {
    if (location.hash === address(path, query)) open();
    else location.hash = address(path, query);
  }

  close() {
    this.#controller.abort();
    this.refresh();
  }
}

/** The placeholder page shown until the broker has identified the user. */
function connectingPage(page) {
  const caller = page.poll(() => identify(session.authorization));
  return () => when(caller, () => null);
}

function signInPage(page) {
  const form = signInForm(page.redraw);
  return () => h("section.card.sign-in", form());
}

const missingPage = () => () => empty("Page not found", "The URL may be incomplete.", link([], "Go to Home"));

function readAddress() {
  const [, path, query] = location.hash.match(/^#?\/?([^?]*)\??(.*)$/);
  try {
    return [path.split("/").filter(Boolean).map(decodeURIComponent), Object.fromEntries(new URLSearchParams(query))];
  } catch {
    return [["unreadable"], {}];
  }
}

let current;

function open() {
  const [path, query] = readAddress();
  const pattern = path.map((part, index) => (index ? "*" : part)).join("/");
  let [, section, start] = routes.find(([route]) => route === pattern) ?? [null, null, missingPage];
  if (!session.caller) start = connectingPage;
  else if (session.caller.authenticationRequired) start = signInPage;

  let title;
  for (const entry of document.querySelectorAll("nav [data-section]")) {
    entry.ariaCurrent = entry.dataset.section === section ? "page" : null;
    if (entry.ariaCurrent) title = entry.textContent.trim();
  }
  document.title = visible([path[1], title, "Millrace"].filter(Boolean).join(" · "));

  const focused = main.contains(document.activeElement) && document.activeElement.id;
  const isSamePath = String(current?.path) === String(path);
  current?.close();
  current = new Page(path, query);
  try {
    current.draw = start(current, ...path.slice(1));
  } catch (error) {
    current.draw = () => problem(error);
  }
  main.replaceChildren();
  render(main, current.draw());
  // A submitted form keeps focus, so that a search can be refined with the keyboard.
  if (isSamePath && focused) document.getElementById(focused)?.focus();
  else if (start === signInPage) main.querySelector("input")?.focus();
  return isSamePath;
}

function drawSession() {
  if (!session.caller) return null;
  if (isSignedIn()) {
    return [
      h("p", h("span.faint.optional", "Signed in as "), h("strong", session.caller.user)),
      session.authorization && button("Sign out", signOut, "small"),
    ];
  }
  if (session.caller.authenticationRequired) return null;
  return [
    h("div", mayChange() ? badge("warn", "Changes allowed") : badge("plain", "Read-only")),
    mayChange() ? button("Make read-only", () => unlock(false), "small") : permissionButton(),
    canUnlock() && canSignIn() && button("Sign in", openSignIn, "small"),
  ];
}

function drawConnection() {
  if (session.unreachableSince === undefined) return null;
  const others = session.brokers.filter(({ host, port }) => `${host}:${port}` !== location.host).slice(0, 6);
  const consoleOf = ({ host, port }) =>
    `${location.protocol}//${host.includes(":") ? `[${host}]` : host}:${port}/console/${location.hash}`;
  return note(
    "bad",
    h("strong", `The broker at ${location.host} has been unreachable since ${clock(session.unreachableSince)}`),
    h(
      "p",
      "The data shown may be stale. The console keeps retrying.",
      others.length > 0 && [
        " You can also open this page on ",
        others.map((broker, index) => [index > 0 && ", ", h("a", { href: consoleOf(broker) }, `broker ${broker.id}`)]),
        ".",
      ],
    ),
  );
}

function drawFrame() {
  render(document.getElementById("session"), drawSession());
  render(document.getElementById("connection"), drawConnection());
  main.classList.toggle("cut-off", session.unreachableSince !== undefined);
  current.redraw();
}

async function refreshBrokers() {
  if (!session.caller || session.caller.authenticationRequired) return;
  const response = await call("Broker/Metadata", { brokersOnly: true }).catch(() => undefined);
  session.brokers = response?.brokers ?? session.brokers;
}

session.events.addEventListener("change", drawFrame);
session.events.addEventListener("caller", () => (open(), refreshBrokers()));
setInterval(() => document.hidden || refreshBrokers(), 15000);
addEventListener("hashchange", () => {
  drawFrame();
  if (open()) return;
  scrollTo(0, 0);
  main.focus({ preventScroll: true });
});
document.addEventListener("visibilitychange", () => document.hidden || current.refresh());
document.getElementById("skip").onclick = () => main.focus();
addEventListener("keydown", (event) => {
  const target = main.querySelector("[data-shortcut]");
  if (event.key !== "/" || !target || event.target.closest("input, textarea, select, dialog")) return;
  event.preventDefault();
  target.focus();
});
open();

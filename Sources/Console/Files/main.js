// Opens the page that the address names, keeps it up to date, and draws the frame around it.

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

// A page is a function that takes a `Page` and the parts of the address that stand for stars here. It starts to load
// what it needs, and returns the function that draws it. The second column names its entry in the navigation.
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

/** What a page works with for as long as it is shown. Its calls and timers end when another page is opened. */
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
   * Runs `load` now and then again and again, and returns `{ value, error }`, which always has the latest outcome.
   *
   * A load that takes long is repeated less often, and a tab that is not seen loads nothing. `interval` is in
   * milliseconds, or is a function that gives them for the latest value.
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
        // What was asked for before a change may not show the change yet.
        if (refreshes !== this.#refreshes) continue;
        // Each denial is written to the broker's log, so a call that was denied is seldom repeated.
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

  /** Loads everything again now. */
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

  /** Changes parameters of the address while the page stays as it is. */
  setQuery(changes) {
    Object.assign(this.query, changes);
    history.replaceState(null, "", address(this.path, this.query));
    this.onQuery?.();
    this.redraw();
  }

  /** Opens a view anew, also if it is the one that is shown. */
  go(path, query) {
    if (location.hash === address(path, query)) open();
    else location.hash = address(path, query);
  }

  close() {
    this.#controller.abort();
    this.refresh();
  }
}

/** Stands in for every page until the broker has said who is calling. */
function connectingPage(page) {
  const caller = page.poll(() => identify(session.authorization));
  return () => when(caller, () => null);
}

function signInPage(page) {
  const form = signInForm(page.redraw);
  return () => h("section.card.sign-in", form());
}

const missingPage = () => () =>
  empty("There is no such page", "The address may have been cut off.", link([], "Go to Home"));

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
  const isSamePlace = String(current?.path) === String(path);
  current?.close();
  current = new Page(path, query);
  try {
    current.draw = start(current, ...path.slice(1));
  } catch (error) {
    current.draw = () => problem(error);
  }
  main.replaceChildren();
  render(main, current.draw());
  // A form that was sent keeps the focus, so that a search can be refined without the mouse.
  if (isSamePlace && focused) document.getElementById(focused)?.focus();
  else if (start === signInPage) main.querySelector("input")?.focus();
  return isSamePlace;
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
  if (session.silentSince === undefined) return null;
  const others = session.brokers.filter(({ host, port }) => `${host}:${port}` !== location.host).slice(0, 6);
  const consoleOf = ({ host, port }) =>
    `${location.protocol}//${host.includes(":") ? `[${host}]` : host}:${port}/console/${location.hash}`;
  return note(
    "bad",
    h("strong", `The broker at ${location.host} has not answered since ${clock(session.silentSince)}`),
    h(
      "p",
      "What you see is what it last said. The console keeps trying.",
      others.length > 0 && [
        " Or open this page at ",
        others.map((broker, index) => [index > 0 && ", ", h("a", { href: consoleOf(broker) }, `broker ${broker.id}`)]),
        ".",
      ],
    ),
  );
}

function drawFrame() {
  render(document.getElementById("session"), drawSession());
  render(document.getElementById("connection"), drawConnection());
  main.classList.toggle("cut-off", session.silentSince !== undefined);
  current.redraw();
}

async function learnBrokers() {
  if (!session.caller || session.caller.authenticationRequired) return;
  const answer = await call("Broker/Metadata", { brokersOnly: true }).catch(() => undefined);
  session.brokers = answer?.brokers ?? session.brokers;
}

session.events.addEventListener("change", drawFrame);
session.events.addEventListener("caller", () => (open(), learnBrokers()));
setInterval(() => document.hidden || learnBrokers(), 15000);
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

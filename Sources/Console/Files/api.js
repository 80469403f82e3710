// The client for the JSON API of the broker that serves the console, and the session state.

import { quoted, visible } from "./format.js";

/** A failed API call. `status` is the HTTP status, or 0 if there was no response. */
export class CallError extends Error {
  constructor(status, body) {
    super(body?.message ?? (status ? `The broker returned HTTP status ${status}.` : "The broker is not responding."));
    this.status = status;
    this.isDenied = status === 401 || status === 403;
    this.isMissing = status === 404;
  }
}

/** State shared by all pages. Permission to make changes applies to this tab only. */
export const session = {
  /** The response of Access/DescribeCaller, once loaded. */
  caller: undefined,
  /** The Authorization header. Kept only in memory because browsers persist their storage to disk. */
  authorization: null,
  isUnlocked: sessionStorage.getItem("unlocked") === "yes",
  /** When the broker became unreachable, if it is. */
  unreachableSince: undefined,
  /** The last known brokers, offered as alternatives if this one fails. */
  brokers: [],
  /** Emits "change" when any field above changes, and "caller" when the user changes. */
  events: new EventTarget(),
};

const announce = (name) => session.events.dispatchEvent(new Event(name));

export const isSignedIn = () => Boolean(session.caller?.authenticatedBy);
export const canSignIn = () => !isSignedIn() && Boolean(session.caller?.authenticationMethods?.length);

/** Without ACL enforcement there may be no users, so a toggle replaces signing in. */
export function canUnlock() {
  const { caller } = session;
  return Boolean(caller) && !isSignedIn() && !caller.authenticationRequired && caller.authorization !== "enforce";
}

export const mayChange = () => isSignedIn() || (canUnlock() && session.isUnlocked);

export function unlock(isUnlocked) {
  session.isUnlocked = isUnlocked;
  sessionStorage.setItem("unlocked", isUnlocked ? "yes" : "no");
  announce("change");
}

/** Authenticates with an Authorization header, and uses it for later calls if the broker accepts it. */
export async function identify(authorization) {
  session.caller = await call("Access/DescribeCaller", {}, { authorization });
  session.authorization = authorization;
  announce("caller");
  announce("change");
}

/** Discards the credentials immediately, even if the broker is unreachable. */
export function signOut() {
  session.authorization = null;
  session.caller = undefined;
  announce("caller");
  announce("change");
}

function setReachable(isReachable) {
  if (isReachable === (session.unreachableSince === undefined)) return;
  session.unreachableSince = isReachable ? undefined : Date.now();
  announce("change");
}

/** Calls a method such as "Broker/Metadata". Throws a CallError, or the abort reason of `signal`. */
export async function call(method, request = {}, options = {}) {
  const { signal, timeout = 10000, authorization = session.authorization } = options;
  const headers = { "content-type": "application/json", "client-id": "console", "connect-timeout-ms": timeout };
  if (authorization) headers.authorization = authorization;
  // A hung broker does not enforce the timeout, so the browser sets a later deadline.
  const deadline = AbortSignal.timeout(timeout + 5000);
  let response, text;
  try {
    response = await fetch(`../millrace.v1.${method}`, {
      method: "POST",
      headers,
      body: JSON.stringify(request),
      signal: signal ? AbortSignal.any([signal, deadline]) : deadline,
    });
    text = await response.text();
  } catch {
    signal?.throwIfAborted();
    setReachable(false);
    throw new CallError(0);
  }
  setReachable(true);
  let body;
  try {
    body = JSON.parse(text);
  } catch {
    // A proxy in front of the broker may return its own error page.
    throw new CallError(response.status);
  }
  if (response.ok) return body;
  // The token has expired, or the password was changed.
  if (response.status === 401 && authorization && authorization === session.authorization) signOut();
  throw new CallError(response.status, body);
}

/** Calls a mutating method. */
export async function change(method, request) {
  if (!mayChange()) throw new Error("The console is read-only.");
  try {
    return await call(method, request, { timeout: 30000 });
  } catch (error) {
    if (error.status === 0) error.message += " The change may still have been applied.";
    throw error;
  }
}

/** Throws the first error in a response with per-partition results. */
export function checkResults({ results = [] }) {
  const failed = results.filter((result) => result.error);
  if (failed.length === 0) return results;
  const reason = failed[0].message || failed[0].errorMessage || failed[0].error;
  throw new Error(results.length > 1 ? `${failed.length} of ${results.length} partitions failed: ${reason}` : reason);
}

/** The limit on concurrent calls. With HTTP/1.1, a browser has six connections, and one is kept free. */
export const maxConcurrency = performance.getEntriesByType("navigation")[0]?.nextHopProtocol === "h2" ? 24 : 5;

/** Maps items with an asynchronous function, with bounded concurrency. */
export async function inParallel(items, work) {
  const results = [];
  let next = 0;
  async function worker() {
    while (next < items.length) {
      const index = next++;
      results[index] = await work(items[index]);
    }
  }
  await Promise.all(Array.from({ length: maxConcurrency }, worker));
  return results;
}

/** Searches one partition until `maxHits` or the end is reached, which may take several calls. */
export async function searchPartition(call, request) {
  let response = { nextOffset: request.fromOffset, endOffset: request.toOffset };
  const hits = [];
  do {
    const rest = {
      fromOffset: response.nextOffset,
      toOffset: response.endOffset,
      maxHits: request.maxHits - hits.length,
    };
    response = await call("Broker/Search", { ...request, ...rest });
    hits.push(...(response.hits ?? []));
  } while (response.nextOffset !== undefined && hits.length < request.maxHits);
  return { ...response, hits };
}

/** Loads the metadata of one topic with the given `call` function. */
export async function describeTopic(call, name) {
  const {
    topics: [topic],
  } = await call("Broker/Metadata", { topics: [name] });
  if (topic.error === "UNKNOWN_TOPIC_OR_PARTITION")
    throw new CallError(404, { message: `Topic “${name}” does not exist.` });
  if (topic.error) {
    const status = topic.error === "TOPIC_AUTHORIZATION_FAILED" ? 403 : 500;
    throw new CallError(status, { message: topic.errorMessage || topic.error });
  }
  return { partitions: [], ...topic };
}

const isSecure = location.protocol === "https:";

function connectionOptions() {
  const bootstrap = `${location.hostname}:${location.port || (isSecure ? 443 : 80)}`;
  const authenticatedBy = session.caller?.authenticatedBy;
  return {
    bootstrap: !["127.0.0.1:9092", "localhost:9092"].includes(bootstrap) && bootstrap,
    tls: isSecure,
    login: authenticatedBy === "password" && session.caller.user,
    "token-file": authenticatedBy === "token" && "token",
  };
}

/**
 * Builds a CLI command for this cluster, such as `command("topic create", ["orders"], { partitions: 6 })`.
 *
 * `true` produces a flag, an array repeats the option, and an empty value omits it.
 */
export function command(name, operands = [], options = {}) {
  const words = Object.entries({ ...options, ...connectionOptions() }).flatMap(([option, values]) =>
    [values]
      .flat()
      .filter((value) => value || value === 0)
      .map((value) => {
        if (value === true) return `--${option}`;
        return `--${option}${String(value).startsWith("-") ? "=" : " "}${quoted(value)}`;
      }),
  );
  // A name that starts with a dash would be parsed as an option.
  const isAmbiguous = operands.some((operand) => String(operand).startsWith("-"));
  const rest = isAmbiguous ? [...words, "--", ...operands.map(quoted)] : [...operands.map(quoted), ...words];
  return ["millrace", name, ...rest].join(" ");
}

/** Builds the equivalent curl command, which never contains a password or token. */
export function curl(method, request) {
  const { authenticatedBy, user } = session.caller ?? {};
  const credentials =
    { password: `-u ${quoted(user)} `, token: '-H "authorization: Bearer $TOKEN" ' }[authenticatedBy] ?? "";
  const url = new URL(`../millrace.v1.${method}`, location.href).href;
  const body = quoted(visible(JSON.stringify(request)));
  return `curl ${credentials}-H 'content-type: application/json' -d ${body} ${quoted(url)}`;
}

// Calls the JSON API of the broker that has served the console, and knows who is calling.

import { quoted, visible } from "./format.js";

/** A call that failed. `status` is that of HTTP, or 0 if no answer came. */
export class CallError extends Error {
  constructor(status, body) {
    super(body?.message ?? (status ? `The broker answered with the status ${status}.` : "The broker does not answer."));
    this.status = status;
    this.isDenied = status === 401 || status === 403;
    this.isMissing = status === 404;
  }
}

/** What outlives a page. The permission to change is kept for this tab only. */
export const session = {
  /** The answer of Access/DescribeCaller, once there is one. */
  caller: undefined,
  /** The Authorization header. It stays in memory, as browsers write their storage to disk. */
  authorization: null,
  isUnlocked: sessionStorage.getItem("unlocked") === "yes",
  /** Since when the broker has not answered, if that is so. */
  silentSince: undefined,
  /** The brokers that were last heard of, to which a person can turn if this one fails. */
  brokers: [],
  /** Sends "change" when any of the above has changed, and "caller" when somebody else is calling now. */
  events: new EventTarget(),
};

const announce = (name) => session.events.dispatchEvent(new Event(name));

export const isSignedIn = () => Boolean(session.caller?.authenticatedBy);
export const canSignIn = () => !isSignedIn() && Boolean(session.caller?.authenticationMethods?.length);

/** Where no rules are enforced there may be no users, so a switch stands in for signing in. */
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

/** Asks who is calling with this Authorization header, and uses the header from then on if the broker accepts it. */
export async function identify(authorization) {
  session.caller = await call("Access/DescribeCaller", {}, { authorization });
  session.authorization = authorization;
  announce("caller");
  announce("change");
}

/** Forgets the credentials at once, also while the broker is away. */
export function signOut() {
  session.authorization = null;
  session.caller = undefined;
  announce("caller");
  announce("change");
}

function noteAnswer(hasAnswered) {
  if (hasAnswered === (session.silentSince === undefined)) return;
  session.silentSince = hasAnswered ? undefined : Date.now();
  announce("change");
}

/** Calls a method such as "Broker/Metadata". It throws a CallError, or the reason of `signal`. */
export async function call(method, request = {}, options = {}) {
  const { signal, timeout = 10000, authorization = session.authorization } = options;
  const headers = { "content-type": "application/json", "client-id": "console", "connect-timeout-ms": timeout };
  if (authorization) headers.authorization = authorization;
  // A broker that hangs does not keep the deadline, so the browser has a later one of its own.
  const patience = AbortSignal.timeout(timeout + 5000);
  let response, text;
  try {
    response = await fetch(`../millrace.v1.${method}`, {
      method: "POST",
      headers,
      body: JSON.stringify(request),
      signal: signal ? AbortSignal.any([signal, patience]) : patience,
    });
    text = await response.text();
  } catch {
    signal?.throwIfAborted();
    noteAnswer(false);
    throw new CallError(0);
  }
  noteAnswer(true);
  let body;
  try {
    body = JSON.parse(text);
  } catch {
    // A proxy in front of the broker may answer with a page of its own.
    throw new CallError(response.status);
  }
  if (response.ok) return body;
  // The token has ended, or the password was changed.
  if (response.status === 401 && authorization && authorization === session.authorization) signOut();
  throw new CallError(response.status, body);
}

/** Calls a method that changes something. */
export async function change(method, request) {
  if (!mayChange()) throw new Error("The console is read-only.");
  try {
    return await call(method, request, { timeout: 30000 });
  } catch (error) {
    if (error.status === 0) error.message += " The change may have been made all the same.";
    throw error;
  }
}

/** Throws the first error of an answer that has a result for each partition. */
export function checkResults({ results = [] }) {
  const failed = results.filter((result) => result.error);
  if (failed.length === 0) return results;
  const reason = failed[0].message || failed[0].errorMessage || failed[0].error;
  throw new Error(results.length > 1 ? `${failed.length} of ${results.length} partitions failed: ${reason}` : reason);
}

/** How many calls may be under way at once. Over HTTP/1.1 a browser has six connections, and one is left free. */
export const width = performance.getEntriesByType("navigation")[0]?.nextHopProtocol === "h2" ? 24 : 5;

/** Maps items by an asynchronous function, a few at a time. */
export async function inParallel(items, work) {
  const results = [];
  let next = 0;
  async function worker() {
    while (next < items.length) {
      const index = next++;
      results[index] = await work(items[index]);
    }
  }
  await Promise.all(Array.from({ length: width }, worker));
  return results;
}

/** Searches one partition until it has `maxHits` or is at the end, which one call need not reach. */
export async function searchPartition(call, request) {
  let answer = { nextOffset: request.fromOffset, endOffset: request.toOffset };
  const hits = [];
  do {
    const rest = { fromOffset: answer.nextOffset, toOffset: answer.endOffset, maxHits: request.maxHits - hits.length };
    answer = await call("Broker/Search", { ...request, ...rest });
    hits.push(...(answer.hits ?? []));
  } while (answer.nextOffset !== undefined && hits.length < request.maxHits);
  return { ...answer, hits };
}

/** The metadata of one topic, by the given way to call. */
export async function describeTopic(call, name) {
  const {
    topics: [topic],
  } = await call("Broker/Metadata", { topics: [name] });
  if (topic.error === "UNKNOWN_TOPIC_OR_PARTITION")
    throw new CallError(404, { message: `There is no topic “${name}”.` });
  if (topic.error) {
    const status = topic.error === "TOPIC_AUTHORIZATION_FAILED" ? 403 : 500;
    throw new CallError(status, { message: topic.errorMessage || topic.error });
  }
  return { partitions: [], ...topic };
}

const isSecure = location.protocol === "https:";

function connectionOptions() {
  const bootstrap = `${location.hostname}:${location.port || (isSecure ? 443 : 80)}`;
  const proof = session.caller?.authenticatedBy;
  return {
    bootstrap: !["127.0.0.1:9092", "localhost:9092"].includes(bootstrap) && bootstrap,
    tls: isSecure,
    login: proof === "password" && session.caller.user,
    "token-file": proof === "token" && "token",
  };
}

/**
 * A command line for this cluster, such as `command("topic create", ["orders"], { partitions: 6 })`.
 *
 * An option that is `true` is a flag, an array repeats its option, and one without a value is left out.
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
  // A name that begins with a dash would be taken for an option.
  const isAmbiguous = operands.some((operand) => String(operand).startsWith("-"));
  const rest = isAmbiguous ? [...words, "--", ...operands.map(quoted)] : [...operands.map(quoted), ...words];
  return ["millrace", name, ...rest].join(" ");
}

/** The same call for curl. It never holds a password or a token. */
export function curl(method, request) {
  const { authenticatedBy: proof, user } = session.caller ?? {};
  const credentials = { password: `-u ${quoted(user)} `, token: '-H "authorization: Bearer $TOKEN" ' }[proof] ?? "";
  const url = new URL(`../millrace.v1.${method}`, location.href).href;
  const body = quoted(visible(JSON.stringify(request)));
  return `curl ${credentials}-H 'content-type: application/json' -d ${body} ${quoted(url)}`;
}

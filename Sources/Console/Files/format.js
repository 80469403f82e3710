// Formats values for display, URLs and shells. The API sends 64-bit numbers as strings and omits zeros, so the
// numeric functions also accept strings and `undefined`.

const grouped = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
const names = new Intl.Collator("en", { numeric: true });
const days = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short" });

export const number = (value) => Number(value ?? 0);
export const sum = (items, valueOf) => items.reduce((total, item) => total + number(valueOf(item)), 0);
export const largest = (items, valueOf) => items.reduce((most, item) => Math.max(most, number(valueOf(item))), 0);
export const byName = names.compare;

export const count = (value) => grouped.format(value ?? 0);
export const plural = (value, noun) => `${count(value)} ${noun}${number(value) === 1 ? "" : "s"}`;

/** Formats a size in decimal units, like the CLI. */
export function bytes(value) {
  const units = ["B", "kB", "MB", "GB", "TB", "PB"];
  let [size, unit] = [number(value), 0];
  for (; size >= 999.5 && unit < units.length - 1; unit++) size /= 1000;
  return `${Number(size.toFixed(unit > 0 && size < 100 ? 1 : 0))} ${units[unit]}`;
}

export const rate = (value) => `${bytes(value)}/s`;

export function duration(milliseconds) {
  const seconds = number(milliseconds) / 1000;
  if (seconds < 10) return `${Number(seconds.toFixed(1))} s`;
  if (seconds < 120) return `${Math.round(seconds)} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  if (seconds < 172800) return `${Math.round(seconds / 3600)} hours`;
  return plural(Math.round(seconds / 86400), "day");
}

export function ago(timestamp) {
  const passed = Date.now() - number(timestamp);
  return passed < 10000 ? "just now" : `${duration(passed)} ago`;
}

const padded = (value, digits = 2) => String(value).padStart(digits, "0");

/** Formats a local time to the "minute", "second" or "millisecond", with the date if it is not today. */
export function clock(timestamp, precision = "second") {
  const date = new Date(number(timestamp));
  if (Number.isNaN(date.getTime())) return String(timestamp);
  const today = new Date();
  const minute = `${padded(date.getHours())}:${padded(date.getMinutes())}`;
  if (date.getFullYear() !== today.getFullYear()) return `${days.format(date)} ${date.getFullYear()}`;
  if (date.toDateString() !== today.toDateString()) return `${days.format(date)} ${minute}`;
  if (precision === "minute") return minute;
  const second = `${minute}:${padded(date.getSeconds())}`;
  return precision === "second" ? second : `${second}.${padded(date.getMilliseconds(), 3)}`;
}

/** Formats a time in UTC, for shared links and CLI commands. */
export function instant(timestamp) {
  const date = new Date(number(timestamp));
  return Number.isNaN(date.getTime()) ? String(timestamp) : date.toISOString().replace(".000Z", "Z");
}

/** Parses "-1h30m", "14:02" (today), or a date and time, into milliseconds since the Unix epoch. */
export function parseTime(input) {
  const text = input.trim();
  const units = { s: 1000, m: 60000, h: 3600000, d: 86400000 };
  if (/^-(\d+[smhd])+$/.test(text)) {
    return Date.now() - sum([...text.matchAll(/(\d+)(.)/g)], ([, amount, unit]) => amount * units[unit]);
  }
  const today = text.match(/^([01]?\d|2[0-3]):([0-5]\d)(?::([0-5]\d))?$/);
  if (today) return new Date().setHours(today[1], today[2], today[3] ?? 0, 0);
  const local = text.length === 10 ? `${text}T00:00` : text.replace(" ", "T");
  const time = /^\d{4}-\d\d-\d\d/.test(text) ? Date.parse(local) : NaN;
  if (Number.isNaN(time)) throw new Error(`“${text}” is not a valid time. Use -15m, 14:02 or 2026-12-19 18:30.`);
  return time;
}

/** Converts a time input to a form that is independent of the time zone. Invalid input is returned unchanged. */
export function portableTime(text) {
  try {
    return text.trim().startsWith("-") ? text.trim() : instant(parseTime(text));
  } catch {
    return text;
  }
}

/** Splits "name=value" at its first equals sign. Without one the value is `undefined`. */
export function splitPair(text) {
  const at = text.indexOf("=");
  return at < 0 ? [text, undefined] : [text.slice(0, at), text.slice(at + 1)];
}

/** Parses one "name=value" pair per line. */
export const pairs = (text = "") =>
  text
    .split("\n")
    .map((line) => line.trim())
    .filter(Boolean)
    .map(splitPair);

/** Formats numbers as ranges, such as "0-2,7". */
export function ranges(numbers) {
  const runs = [];
  for (const value of numbers.toSorted((a, b) => a - b)) {
    if (runs.at(-1)?.[1] === value - 1) runs.at(-1)[1] = value;
    else runs.push([value, value]);
  }
  return runs.map(([first, last]) => (first === last ? first : `${first}-${last}`)).join(",");
}

export const capitalized = (text) => text.charAt(0).toUpperCase() + text.slice(1);

// Invisible characters, terminal control characters and bidirectional overrides.
const hidden = /[\0-\x08\x0b-\x1f\x7f-\x9f\u061c\u200b\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff]/g;

/** Escapes the characters that could be used to spoof text. */
export const visible = (text) => text.replace(hidden, (found) => `\\u${padded(found.charCodeAt(0).toString(16), 4)}`);

/** Builds the URL of a page, omitting empty parameters. */
export function address(path, parameters = {}) {
  const query = new URLSearchParams(Object.entries(parameters).filter(([, value]) => value || value === 0)).toString();
  return `#/${path.map(encodeURIComponent).join("/")}${query && "?"}${query}`;
}

/** Quotes any text as a single shell word. */
export function quoted(value) {
  const text = String(value);
  if (/^[\w@%+:,./-][\w@%+=:,./-]*$/.test(text)) return text;
  // Backslashes go outside the quotes, because fish treats them as escapes inside.
  if (visible(text) === text && !/[\t\n]/.test(text)) return `'${text.replace(/['\\]/g, "'\\$&'")}'`;
  const spelled = [...new TextEncoder().encode(text)].map((byte) => {
    const character = String.fromCharCode(byte);
    return /[ -~]/.test(character) && !/['\\!]/.test(character) ? character : `\\x${padded(byte.toString(16))}`;
  });
  return `$'${spelled.join("")}'`;
}

// Draws numbers: lines over time, meters, and strips of partitions.

import { clock, largest } from "./format.js";
import { h } from "./view.js";

const histories = new Map();
const historyLength = 15 * 60000;

/** The samples of a measure, oldest first. Brokers keep no history, so it begins when the console was opened. */
export const historyOf = (name) => histories.get(name) ?? [];

export function remember(name, values, time = Date.now()) {
  const recent = historyOf(name).filter((sample) => sample.time > time - historyLength);
  histories.set(name, [...recent, { time, ...values }]);
}

/** The smallest number at or above `value` that is round, and whose half is round, too. */
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return [1, 2, 3, 4, 6, 8, 10].find((step) => step * power >= value) * power;
}

/** The times at the edges of a chart. A young history grows from the right, and is not stretched. */
const spanOf = (samples) => [Math.min(samples[0].time, samples.at(-1).time - 20000), samples.at(-1).time];

/** A line and the area below it, in a box of 100 by 100. A time without samples stays blank. */
function curve(samples, name, tone, top) {
  const [start, end] = spanOf(samples);
  const runs = [];
  samples.forEach((sample, index) => {
    if (index === 0 || sample.time - samples[index - 1].time > 65000) runs.push([]);
    const x = (100 * (sample.time - start)) / (end - start);
    runs.at(-1).push([x.toFixed(2), (100 - (100 * sample[name]) / top).toFixed(2)]);
  });
  return h(
    "g",
    { class: tone },
    h("path.area", { d: runs.map((run) => `M${run[0][0]},100L${run.join("L")}V100Z`).join("") }),
    h("path.line", { d: runs.map((run) => `M${run[0]}L${run.join("L")}`).join("") }),
    h("path.line.now", { d: `M${runs.at(-1).at(-1)}h0` }),
  );
}

const box = { viewBox: "0 0 100 100", preserveAspectRatio: "none" };

/** A chart of samples. `series` maps the names of their values to tones, and `least` is the lowest top of the scale. */
export function chart(label, samples, series, format, least) {
  if (samples.length === 0) return null;
  const lines = Object.entries(series);
  const top = roundUp(Math.max(least, 1.05 * largest(lines, ([name]) => largest(samples, (sample) => sample[name]))));
  return h(
    "figure.chart",
    { role: "img", "aria-label": label },
    h(
      "div.scale",
      [top, top / 2, 0].map((value) => h("span", format(value))),
    ),
    h(
      "svg",
      box,
      h("path.grid", { d: "M0,0H100M0,50H100M0,100H100" }),
      lines.map(([name, tone]) => curve(samples, name, tone, top)),
    ),
    h(
      "div.times",
      spanOf(samples).map((time) => h("span", clock(time))),
    ),
  );
}

export function sparkline(samples, name, tone, least) {
  if (samples.length === 0) return null;
  const top = Math.max(
    least,
    largest(samples, (sample) => sample[name]),
  );
  return h("svg.spark", { ...box, "aria-hidden": "true" }, curve(samples, name, tone, top));
}

export function meter(label, share, tone = "accent") {
  return h("div.meter", {
    class: tone,
    style: { "--share": share || 0 },
    role: "meter",
    "aria-label": label,
    "aria-valuenow": Math.round(100 * share) || 0,
  });
}

/**
 * A cell for each partition, from `{ value, trouble }`, where `trouble` is `{ tone, text }` or nothing.
 *
 * Where there are more than `limit` partitions, a cell stands for some neighbours and shows the largest of them.
 */
export function strip(label, partitions, { format, tone, top, limit = 32, isTall = false }) {
  const step = Math.ceil(partitions.length / limit);
  const cells = [];
  for (let first = 0; first < partitions.length; first += step) {
    const some = partitions.slice(first, first + step);
    const value = largest(some, (partition) => partition.value);
    const troubles = some.map((partition) => partition.trouble).filter(Boolean);
    const trouble = troubles.find((found) => found.tone === "bad") ?? troubles[0];
    const name = some.length > 1 ? `Partitions ${first}-${first + some.length - 1}, at most` : `Partition ${first}`;
    cells.push(
      h("span", {
        class: trouble?.tone,
        title: `${name}: ${format(value)}${trouble ? `, ${trouble.text}` : ""}`,
        style: { "--share": trouble && !isTall ? 0.9 : (value / (top || 1)).toFixed(3) },
      }),
    );
  }
  return h("div.strip", { class: `${tone} ${isTall ? "tall" : ""}`, role: "img", "aria-label": label }, cells);
}

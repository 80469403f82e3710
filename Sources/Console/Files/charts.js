// Time series charts, meters and per-partition heat strips.

import { clock, largest } from "./format.js";
import { h } from "./view.js";

const histories = new Map();
const historyLength = 15 * 60000;

/** The samples of a metric, oldest first. Brokers keep no history, so it starts when the console is opened. */
export const historyOf = (name) => histories.get(name) ?? [];

export function addSample(name, values, time = Date.now()) {
  const recent = historyOf(name).filter((sample) => sample.time > time - historyLength);
  histories.set(name, [...recent, { time, ...values }]);
}

/** Rounds `value` up to a round number whose half is also round. */
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return [1, 2, 3, 4, 6, 8, 10].find((step) => step * power >= value) * power;
}

/** The time range of a chart. A short history grows from the right instead of being stretched. */
const spanOf = (samples) => [Math.min(samples[0].time, samples.at(-1).time - 20000), samples.at(-1).time];

/** Renders a line and the area below it in a 100 by 100 box. Gaps in the samples stay blank. */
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

/** Renders a time series. `series` maps value names to tones, and `least` is the minimum top of the scale. */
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
 * Renders one cell per partition from `{ value, issue }`, where `issue` is an optional `{ tone, text }`.
 *
 * With more than `limit` partitions, each cell shows the maximum of several adjacent ones.
 */
export function strip(label, partitions, { format, tone, top, limit = 32, isTall = false }) {
  const step = Math.ceil(partitions.length / limit);
  const cells = [];
  for (let first = 0; first < partitions.length; first += step) {
    const some = partitions.slice(first, first + step);
    const value = largest(some, (partition) => partition.value);
    const issues = some.map((partition) => partition.issue).filter(Boolean);
    const issue = issues.find((found) => found.tone === "bad") ?? issues[0];
    const name = some.length > 1 ? `Partitions ${first}-${first + some.length - 1}, maximum` : `Partition ${first}`;
    cells.push(
      h("span", {
        class: issue?.tone,
        title: `${name}: ${format(value)}${issue ? `, ${issue.text}` : ""}`,
        style: { "--share": issue && !isTall ? 0.9 : (value / (top || 1)).toFixed(3) },
      }),
    );
  }
  return h("div.strip", { class: `${tone} ${isTall ? "tall" : ""}`, role: "img", "aria-label": label }, cells);
}

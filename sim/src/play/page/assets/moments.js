// The list of moments, and the figures at the top.

const MOMENT_COLORS = { crash: "dead", dead: "dead", suspect: "suspect", leave: "left", exit: "left", restart: "alive", start: "unknown", refute: "alive", unanswered: "request", cut: "cut", whole: "accent", links: "faint", register: "gossip" };
// Rows of the table at first, and for each click.
const LISTED_MAX = 600;

const list = {
  rows: [],
  start() {
    const starts = moments.filter(({ kind }) => kind === "start");
    // Many starts are one line: they say nothing one by one.
    const told = starts.length > 12 ? moments.filter(({ kind }) => kind !== "start") : moments;
    if (starts.length > 12) {
      told.unshift({ at: starts[0].at, kind: "start", text: `${starts.length} nodes start, the last at ${seconds(starts[starts.length - 1].at)}` });
    }
    this.told = told;
    this.extend();
  },
  // Lists further moments. The last row counts the rest.
  extend() {
    const body = document.querySelector("#moments tbody");
    this.rest?.remove();
    for (const moment of this.told.slice(this.rows.length, this.rows.length + LISTED_MAX)) {
      const button = element("button", { type: "button", onclick: () => state.show(moment) }, seconds(moment.at));
      const color = element("i", { style: `background:var(--${MOMENT_COLORS[moment.kind]})` });
      const row = element("tr", {}, element("td", {}, button), element("td", {}, color, moment.text));
      body.append(row);
      this.rows.push(row);
    }
    const unlisted = this.told.length - this.rows.length;
    if (unlisted + recording.momentsOmitted === 0) return;
    const more = unlisted
      ? element("button", { type: "button", onclick: () => this.extend() }, `and ${grouped(unlisted + recording.momentsOmitted)} more: show the next ones`)
      : `and ${grouped(recording.momentsOmitted)} more, for which this page has no room`;
    this.rest = element("tr", {}, element("td", {}), element("td", {}, more));
    body.append(this.rest);
  },
  mark() {
    const place = this.told.findLastIndex(({ at }) => at <= state.time);
    if (place === this.marked) return;
    this.rows[this.marked]?.classList.remove("current");
    this.rows[place]?.classList.add("current");
    this.marked = place;
  },
  // The moment before or after the current time.
  step(by) {
    const { told } = this;
    const place = by > 0 ? told.findIndex(({ at }) => at > state.time) : told.findLastIndex(({ at }) => at < state.time);
    if (place >= 0) state.stop(told[place]);
  },
  // What just happened, for the box beside the ring.
  now() {
    const place = this.told.findLastIndex(({ at }) => at <= state.time);
    return place < 0 ? null : this.told[place];
  },
};

function drawFigures() {
  const { deaths, load, agreement } = recording;
  const stream = load.kinds.indexOf("stream");
  const datagrams = (rows) => rows.flat().reduce((sum, value, place) => sum + (place % load.kinds.length === stream ? 0 : value), 0);
  const packets = datagrams(load.packets), bytes = datagrams(load.bytes);
  const nodeSeconds = (end / 1e6) * count;
  const figure = (number, unit, text) => element("div", {}, element("b", {}, number, " ", element("small", {}, unit)), element("span", {}, text));
  const figures = [figure(grouped(count), count === 1 ? "node" : "nodes", `for ${seconds(end, 1)}`)];

  const noticed = deaths.filter(({ declared }) => declared);
  const which = deaths.length === 1 ? "" : `, the slowest of ${deaths.length}`;
  const suspected = deaths.filter((death) => death.suspected);
  if (suspected.length) figures.push(figure((Math.max(...suspected.map((death) => death.suspected[0])) / 1e6).toFixed(2), "s", `until a crash was suspected${which}`));
  if (noticed.length) figures.push(figure((Math.max(...noticed.map((death) => death.declared[0])) / 1e6).toFixed(2), "s", `until one declared it dead${which}`));
  const known = noticed.filter((death) => death.heard >= death.audience);
  if (known.length) figures.push(figure((Math.max(...known.map((death) => death.last)) / 1e6).toFixed(2), "s", `until all knew${known.length === 1 ? "" : `, the slowest of ${known.length}`}`));
  // A crash meanwhile would have its own time, not that of the healing.
  const healed = deaths.length ? [] : bands.filter(({ to }) => to < end && !shapeAt(to)).map(({ to }) => [to, agreement.find(([at, right, pairs]) => at >= to && right === pairs)]).filter(([, agreed]) => agreed);
  if (healed.length) figures.push(figure((Math.max(...healed.map(([to, [at]]) => at - to)) / 1e6).toFixed(2), "s", `from a cut's end until all agreed${healed.length === 1 ? "" : `, the slowest of ${healed.length}`}`));
  const last = agreement[agreement.length - 1];
  if (last) figures.push(figure((100 * (last[2] ? last[1] / last[2] : 1)).toFixed(last[1] === last[2] ? 0 : 1), "%", "of all beliefs right at the end"));
  figures.push(figure((packets / nodeSeconds).toFixed(1), "packets", "for each node and second of the whole run"));
  figures.push(figure(compact(bytes / nodeSeconds), "bytes", "for each node and second of the whole run"));
  document.getElementById("figures").replaceChildren(...figures);
}


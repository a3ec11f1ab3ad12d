// Beside the ring: what the selected node believes, and what is believed of it.

// Of what a node said and heard so many are listed.
const MAIL_LISTED = 8;

const side = {
  draw() {
    const box = document.getElementById("view");
    const node = state.node;
    if (node === null) return box.replaceChildren();
    const { world } = player;
    const members = [...Array(count).keys()].filter((other) => recording.clusters[other] === recording.clusters[node]);
    const bar = (shares, all) => element("div", { className: "bar" }, ...[1, 2, 3, 4].filter((belief) => shares[belief]).map((belief) =>
      element("i", { style: `background:var(--${BELIEFS[belief]});width:${(100 * shares[belief]) / all}%` })));
    const said = (shares) => [1, 2, 3, 4, 0].filter((belief) => shares[belief]).map((belief) => `${shares[belief]} ${BELIEFS[belief]}`).join(", ") || "no other node runs";
    const own = world.own(node);
    const views = [0, 0, 0, 0, 0];
    for (const other of members) if (other !== node) views[world.believes(node, other)]++;
    const opinions = [0, 1, 2, 3, 4].map((belief) => world.opinions(node, belief));
    const parts = [
      element("p", {}, element("b", {}, recording.nodes[node]), ` ${["is down", "runs", "runs", "runs", "has left"][own]}.`),
      element("p", {}, `Other nodes see it as: ${said(opinions)}`, bar(opinions, Math.max(1, world.audience(node)))),
    ];
    if (own !== UNKNOWN) {
      const cells = element("div", { className: "cells", style: `grid-template-columns:repeat(${clamp(Math.ceil(Math.sqrt(members.length * 1.6)), 8, 32)},1fr)` });
      for (const other of members) {
        const belief = world.believes(node, other);
        cells.append(element("i", { style: `background:var(--${BELIEFS[belief]})`, title: `${recording.nodes[other]}: ${other === node ? "itself" : BELIEFS[belief]}`, onclick: () => state.select(other) }));
      }
      parts.push(element("p", {}, `It sees other nodes as: ${said(views)}`, cells));
    }
    parts.push(...this.mail(node));
    box.replaceChildren(...parts);
  },

  // What its program said to others and was told, and what became of it, the last first.
  mail(node) {
    const listed = [];
    let earlier = 0;
    for (let place = lowerBound(flights, state.time + 1) - 1; place >= 0; place--) {
      const flight = flights[place];
      if (!isMail(flight) || (flight.from !== node && flight.to !== node)) continue;
      if (listed.length < MAIL_LISTED) listed.push(this.line(flight, node));
      else earlier++;
    }
    if (earlier) listed.push(element("li", {}, `and ${grouped(earlier)} earlier`));
    return listed.length ? [element("p", {}, "Its messages, the last first:", element("ul", { className: "mail" }, ...listed))] : [];
  },

  line({ at, from, to, kind, fate, delay }, node) {
    const receiver = to === node ? " to itself" : to < count ? ` to ${recording.nodes[to]}` : "";
    const way = from === node ? receiver : ` from ${recording.nodes[from]}`;
    const outcome = fate === FAILED ? `the call fails after ${seconds(delay)}`
      : fate ? "never arrives" : at + delay > state.time ? "on its way" : `after ${seconds(delay)}`;
    return element("li", {}, element("i", { style: `background:var(--${kinds[kind]})` }), `${seconds(at)} ${kinds[kind]}${way}: ${outcome}`);
  },
};


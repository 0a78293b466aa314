/** Servers as squares, which appear when they are new and fly to their new host when they have moved. */
import { number } from "../format.js";
import { hostStateOf } from "../health.js";
import { html, useLayoutEffect, useRef } from "../ui.js";
import { toneOf } from "../widgets.js";

const MOST_SQUARES = 120; // on one card
const MOST_ANIMATIONS = 60; // at one time
const FLIGHT = { duration: 900, easing: "ease-in-out" };
const LEGEND = { ACTIVE: "active", BUILD: "building", MIGRATING: "moving", SHUTOFF: "off", ERROR: "error" };

/** The newest servers of a host. They are links for the mouse; the keyboard reaches the same links in lists. */
export function Squares({ servers, total, hostState }) {
  const shown = servers.slice(-MOST_SQUARES);
  const more = (servers.length || total) - shown.length;
  function square(server) {
    const { id, name, status } = server;
    const lost = (hostState ?? hostStateOf(server)) === "down";
    return html`
      <a key=${id} id="server-${id}" class="square ${lost ? "lost" : toneOf(status)}" href="#/servers/${id}"
        tabindex="-1" title="${name}: ${lost ? `host down, was ${status}` : status}" />`;
  }
  return html`
    <div class="squares muted" aria-hidden="true">${shown.map(square)}${more > 0 && `+${number(more)}`}</div>`;
}

export function Legend() {
  const entry = ([status, text]) => html`<span><i class="square ${toneOf(status)}" />${text}</span>`;
  return html`
    <p class="row legend muted">
      ${Object.entries(LEGEND).map(entry)}<span><i class="square lost" />host down</span>
    </p>`;
}

/** Animate the differences between each list of hosts and the one before. */
export function useMotion(hosts) {
  const known = useRef();
  useLayoutEffect(() => {
    const before = known.current;
    known.current = hosts && new Map(hosts.flatMap((host) => host.servers.map((server) => [server.id, host.name])));
    if (!before || !hosts || matchMedia("(prefers-reduced-motion: reduce)").matches) return;
    const changed = [...known.current].filter(([id, host]) => before.get(id) !== host);
    for (const [id] of changed.slice(0, MOST_ANIMATIONS)) {
      const square = document.getElementById(`server-${id}`);
      const source = before.has(id) && document.getElementById(`host-${before.get(id)}`);
      if (square && source) fly(square, source.querySelector(".squares"));
      else square?.animate({ scale: [0, 1.8, 1] }, 600);
    }
  }, [hosts]);
}

/** A copy of the square makes the flight, because a block of cards clips what leaves it. */
function fly(square, source) {
  const place = (element) => {
    const { x, y } = element.getBoundingClientRect();
    return `${x + scrollX}px ${y + scrollY}px`;
  };
  const copy = Object.assign(document.createElement("i"), { className: "square accent flying" });
  const layer = Object.assign(document.createElement("div"), { className: "flight" });
  layer.append(copy);
  document.body.append(layer);
  square.animate({ opacity: [0, 0] }, FLIGHT);
  const flight = copy.animate({ translate: [place(source), place(square)], scale: [1, 2, 1] }, FLIGHT);
  flight.onfinish = () => layer.remove();
}

/** The cards of hosts and zones, and the details of one host. */
import { count, memory, number } from "../format.js";
import { HOST_STATES, ServerStatus, troubleOf } from "../health.js";
import { html, useLayoutEffect, useMemo, useRef } from "../ui.js";
import { toneOfFill } from "../widgets.js";
import { Squares } from "./squares.js";

export const RESOURCES = [
  { key: "vcpus", label: "CPU", format: (amount) => count(amount, "vCPU") },
  { key: "memory_mb", label: "RAM", format: memory },
  { key: "disk_gb", label: "Disk", format: (amount) => memory(amount * 1024) },
];
// Hosts have an owner while the cloud is shared with Nova.
const OWNERS = {
  nova: "Run by Nova", kilonova: "Run by Kilonova",
  arriving: "Being handed to Kilonova", leaving: "Being handed back to Nova",
};
const FATE_TONES = {
  winner: "good", alternate: "accent", passed: "accent", fallen: "bad", absent: "muted",
  source: "accent", destination: "good", blocked: "warn",
};

/** The used share of [used, total]. What has no capacity is full. */
export const percent = ([used, total]) => (total ? Math.round((100 * used) / total) : 100);
const fillOf = (place) => Math.max(...RESOURCES.map(({ key }) => percent(place[key])));
const stateBadge = ({ state, fenced }) => html`
  <span class="badge ${HOST_STATES[state].tone}">${fenced ? "fenced" : HOST_STATES[state].label}</span>`;

function meters(place) {
  function meter({ key, label }) {
    const fill = percent(place[key]);
    return html`<span class="meter" style=${{ "--fill": `${fill}%`, "--tone": `var(--${toneOfFill(fill)})` }}>
      ${label}</span>`;
  }
  return html`<div class="meters" aria-hidden="true">${RESOURCES.map(meter)}</div>`;
}

/**
 * Each map brings new objects for all hosts, so a card compares their contents to skip needless drawing.
 *
 * A view may add to a host: fenced, selected, figure (shown instead of the usage) and note (a line at the bottom).
 * fate: {kind, label, text}, the host's part in a decision or a plan.
 */
export function HostCard({ host, fate, onOpen }) {
  const contents = useMemo(() => JSON.stringify(host), [host]);
  const inside = useMemo(() => html`<${HostContents} host=${host} onOpen=${onOpen} />`, [contents]);
  return html`
    <li id="host-${host.name}" class="host ${fate?.kind ?? ""}" title=${fate?.text}>
      ${fate?.label && html`<span class="badge fate ${FATE_TONES[fate.kind]}">${fate.label}</span>`}
      ${inside}
    </li>`;
}

const HostContents = ({ host, onOpen }) => html`
  <div class="card ${host.state}">
    <button class="heading" aria-current=${host.selected ? "true" : null} onClick=${() => onOpen(host.name)}>
      <b>${host.name}</b>
      ${host.state === "up" ? html`<span>${host.figure ?? `${fillOf(host)}%`}</span>` : stateBadge(host)}
    </button>
    ${meters(host)}
    <${Squares} servers=${host.servers} total=${host.server_count} hostState=${host.state} />
    ${host.owner && html`<small class="note">${OWNERS[host.owner]}</small>`}
    ${host.note && html`<small class="note muted">${host.note}</small>`}
  </div>`;

/** A zone, with a histogram of its hosts from empty to full. */
export function ZoneCard({ zone, onOpen }) {
  const unavailable = (hosts, { tone, phrase }) => (
    hosts > 0 && html`, <span class=${tone}>${number(hosts)} ${phrase}</span>`);
  const most = Math.max(...zone.hosts_by_fill);
  const column = (hosts, tenth) => html`
    <i class=${toneOfFill(10 * tenth + 5)} style=${{ height: hosts ? `max(3px, ${(100 * hosts) / most}%)` : "0" }}
      title="${count(hosts, "host")} at ${10 * tenth}–${10 * tenth + 10}%" />`;
  return html`
    <li class="card zone">
      <button class="heading" onClick=${() => onOpen(zone.name)}>
        <b>${zone.name}</b><span>${fillOf(zone)}%</span>
      </button>
      <p class="muted">
        ${count(zone.host_count, "host")}, ${count(zone.server_count, "server")}
        ${unavailable(zone.down, HOST_STATES.down)}${unavailable(zone.unavailable - zone.down, HOST_STATES.disabled)}
      </p>
      <div class="histogram" aria-hidden="true">${zone.hosts_by_fill.map(column)}</div>
      <p class="row spread muted" aria-hidden="true"><small>empty hosts</small><small>full hosts</small></p>
      ${meters(zone)}
    </li>`;
}

/** The zone, state and usage of a host. children: more terms and their values. */
export function HostFacts({ host, children }) {
  const resource = ({ key, label, format }) => html`<dt>${label}</dt><dd>${host[key].map(format).join(" of ")}</dd>`;
  const reason = troubleOf(host.name)?.reason;
  return html`
    <dl>
      <dt>Zone</dt><dd>${host.zone}</dd>
      <dt>State</dt><dd>${host.state === "up" ? "up" : stateBadge(host)}</dd>
      ${host.owner && html`<dt>Owner</dt><dd>${OWNERS[host.owner]}</dd>`}
      ${reason && html`<dt>Disabled</dt><dd>${reason}</dd>`}
      ${children}
      ${RESOURCES.map(resource)}
    </dl>
    <p class="muted">The totals include overcommitment.</p>`;
}

export function HostServers({ host }) {
  const server = (row) => html`
    <li key=${row.id} class="row spread">
      <a href="#/servers/${row.id}">${row.name}</a>
      <span><${ServerStatus} server=${row} hostState=${host.state === "down" && host.state} /></span>
    </li>`;
  return html`<ul class="stack">${host.servers.map(server)}</ul>`;
}

export function HostDialog({ host, fate, onClose }) {
  const dialog = useRef();
  useLayoutEffect(() => dialog.current.showModal(), []);
  return html`
    <dialog ref=${dialog} class="panel" aria-label=${host.name} closedby="any" onClose=${onClose}>
      <div class="stack">
        <div class="row spread">
          <h2>${host.name}</h2><button onClick=${() => dialog.current.close()}>Close</button>
        </div>
        ${fate && html`<p class="hint">${fate.text}</p>`}
        <${HostFacts} host=${host} />
        <h3>${count(host.servers.length, "server")}</h3>
        <${HostServers} host=${host} />
      </div>
    </dialog>`;
}

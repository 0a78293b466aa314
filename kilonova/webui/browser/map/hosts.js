/** The hosts by zone. A large cloud shows only its zones, until one is opened or a host is searched for. */
import { session } from "../api.js";
import { count, number } from "../format.js";
import { html, useMemo, useState } from "../ui.js";
import { PollProblem } from "../widgets.js";
import { HostCard, HostDialog, percent, RESOURCES, ZoneCard } from "./cards.js";
import { Legend, useMotion } from "./squares.js";

const FEW_HOSTS = 24; // they get larger cards
const BLOCK = 60; // cards that the browser skips together; each number of columns in map.css divides it

/** The sum of a value over all zones of a map. */
export const total = (map, value) => map.zones.reduce((sum, zone) => sum + value(zone), 0);

/**
 * onOpen(name): replaces the dialog of a host, and must not change between renderings.
 * origin: where the hosts come from that a large cloud shows below its zones. children: shown above the cards.
 */
export function Hosts({ map, error, fateOf, excerpt, setExcerpt, onOpen, origin, children }) {
  const [opened, setOpened] = useState();
  const choose = (changes) => setExcerpt((old) => ({ ...old, offset: 0, ...changes }));
  const draw = () => map && html`<${Cards} ...${{ map, fateOf, choose, origin }} onOpen=${onOpen ?? setOpened} />`;
  const cards = useMemo(draw, [map, fateOf]);
  const host = map?.hosts.find((row) => row.name === opened);
  useMotion(map?.hosts);
  return html`
    <section class="stack hosts">
      <div class="row totals">
        ${map && html`<${Totals} map=${map} />`}
        <input type="search" aria-label="Find a host" placeholder="Find a host" maxlength="255" value=${excerpt.search}
          onInput=${(event) => choose({ search: event.target.value })} />
      </div>
      <${PollProblem} error=${error} />
      ${map?.cells_down.map((name) => html`<p class="problem">The cell ${name} is down. Its hosts are missing.</p>`)}
      ${map && html`<${Paging} ...${{ map, excerpt, choose }} />`}
      ${children}
      ${cards}
      <${Legend} />
      ${!onOpen && map && session.keys && total(map, (zone) => zone.server_count) === 0 && html`<${FirstSteps} />`}
      ${host && html`<${HostDialog} host=${host} fate=${fateOf(host.name)} onClose=${() => setOpened(null)} />`}
    </section>`;
}

const FirstSteps = () => html`
  <div class="panel stack first-steps">
    <h2>Your cloud is running. Watch its scheduler work:</h2>
    <ol>
      <li>Press <b>Create</b> above. Each new server appears as a square on its host.</li>
      <li>Click its decision and press <b>Play</b>, to see stage by stage why that host won.</li>
      <li>Ask <b>What if?</b> for 1,000 servers, or break a host in the <a href="#/laboratory">lab</a>.</li>
    </ol>
    <p class="muted">For a larger cloud, start it with <code>kilonova up --hosts 24</code>.</p>
  </div>`;

function Totals({ map }) {
  const used = ({ key, label }) => html`
    <span class="muted">${label} <b>${percent([0, 1].map((at) => total(map, (zone) => zone[key][at])))}%</b></span>`;
  const [hosts, servers] = [total(map, (zone) => zone.host_count), total(map, (zone) => zone.server_count)];
  return html`<h2>${count(hosts, "host")}, ${count(servers, "server")}</h2>${RESOURCES.map(used)}`;
}

function Paging({ map: { matching, limit }, excerpt: { zone, offset }, choose }) {
  const paged = matching > limit || offset > 0;
  const end = Math.min(offset + limit, matching);
  return (zone || paged) && html`
    <div class="row">
      ${zone && html`<button onClick=${() => choose({ zone: "" })}>All zones</button>`}
      ${paged && html`
        <button disabled=${!offset} onClick=${() => choose({ offset: offset - limit })}>Previous hosts</button>
        <button disabled=${end >= matching} onClick=${() => choose({ offset: end })}>Next hosts</button>
        <span class="muted">${number(offset + 1)} to ${number(end)} of ${number(matching)}</span>`}
    </div>`;
}

const blocksOf = (hosts) => [...Map.groupBy(hosts, (_, index) => Math.floor(index / BLOCK)).values()];

function Cards({ map, fateOf, choose, onOpen, origin }) {
  const size = map.hosts.length <= FEW_HOSTS ? "roomy" : "compact";
  const zoneCard = (zone) => html`<${ZoneCard} zone=${zone} onOpen=${(name) => choose({ zone: name })} />`;
  const hostCard = (host) => html`<${HostCard} key=${host.name} fate=${fateOf(host.name)} ...${{ host, onOpen }} />`;
  const group = ([zone, hosts]) => html`
    <div key=${zone}>
      <h3>${zone} <span class="muted">${map.grouped ? origin : count(hosts.length, "host")}</span></h3>
      ${blocksOf(hosts).map((block) => html`<ul class="cards ${size}">${block.map(hostCard)}</ul>`)}
    </div>`;
  return html`
    ${map.grouped && html`<ul class="cards zones">${map.zones.map(zoneCard)}</ul>`}
    ${[...Map.groupBy(map.hosts, (host) => host.zone)].map(group)}
    ${!map.grouped && !map.hosts.length && html`<p class="empty">No host was found.</p>`}`;
}

/** The scheduler for users: which servers of the project share a host, and why a server got one or none. */
import { api } from "../api.js";
import { compute } from "../compute.js";
import { count } from "../format.js";
import { ServerStatus } from "../health.js";
import { usePoll } from "../hooks.js";
import { Legend, Squares, useMotion } from "../map/squares.js";
import { html, useMemo, useState } from "../ui.js";
import { PollProblem } from "../widgets.js";
import { Rows } from "./decision-list.js";
import { Fit, flavorOption, loadFlavors } from "./what-if.js";

const INTERVAL = 2000;
const MOST_SERVERS = 500;
const QUOTAS = [
  { name: "servers", limit: "maxTotalInstances", used: "totalInstancesUsed", needs: () => 1 },
  { name: "vCPUs", limit: "maxTotalCores", used: "totalCoresUsed", needs: (flavor) => flavor.vcpus },
  { name: "memory", limit: "maxTotalRAMSize", used: "totalRAMUsed", needs: (flavor) => flavor.ram },
];

export function ProjectView({ chosen }) {
  const load = (signal) => compute(`servers/detail?limit=${MOST_SERVERS}`, { signal });
  const { data, error } = usePoll(load, INTERVAL);
  const servers = data?.servers ?? [];
  const hosts = useMemo(() => data && byHost(servers), [data]);
  useMotion(hosts);
  const rows = servers
    .filter((server, index) => index < 40 || server.id === chosen)
    .map((server) => ({ id: server.id, at: server.created, title: server.name, result: ServerStatus({ server }) }));
  const status = servers.find((server) => server.id === chosen)?.status;
  return html`
    <div class="scheduler">
      <${Quota} />
      <section class="panel decisions side">
        <div><h2>Latest decisions</h2></div>
        <${Rows} rows=${rows} chosen=${chosen}><${Summary} id=${chosen} status=${status} /><//>
        ${data && !rows.length && html`<p class="empty">This project has no servers yet.</p>`}
      </section>
      <section class="stack hosts">
        <h2>${servers.length === MOST_SERVERS && "The newest "}${count(servers.length, "server")} of this project</h2>
        <p class="muted">Servers on one card share a host. Only administrators see the names and the fill of hosts.</p>
        <${PollProblem} error=${error} />
        <ul class="cards">${hosts?.map(card)}</ul>
        <${Legend} />
      </section>
    </div>`;
}

/** Groups by `hostId`, a hash that differs from project to project. */
function byHost(servers) {
  const groups = Map.groupBy(servers.toReversed(), (server) => server.hostId ?? "");
  return [...groups.keys()].sort().map((name) => ({ name, servers: groups.get(name) }));
}

const card = ({ name, servers }) => html`
  <li key=${name} id="host-${name}" class="host">
    <div class="card">
      <b>${name ? `Host ${name.slice(0, 6)}` : "Without a host"}</b>
      <small class="muted">${count(servers.length, "server")}</small>
      <${Squares} servers=${servers} />
    </div>
  </li>`;

function Summary({ id, status }) {
  const { data, error } = usePoll((signal) => api(`scheduler/decisions/${id}/summary`, { signal }), 0, [id, status]);
  return html`
    <div class="stack">
      <p class="answer">${error?.message ?? data?.summary.answer}</p>
      <a href="#/servers/${id}">Story of the server</a>
    </div>`;
}

/** How many more servers of a flavor the project's quotas allow. */
function Quota() {
  const { data: flavors = [] } = usePoll(loadFlavors);
  const { data, error } = usePoll((signal) => compute("limits", { signal }), 2 * INTERVAL);
  const [id, setId] = useState();
  const flavor = flavors.find((row) => row.id === id) ?? flavors[0];
  return html`
    <section class="panel ask">
      <${Fit} flavor=${flavor} note=${error?.message} ...${data && flavor && room(data.limits.absolute, flavor)} />
      <div class="fields">
        <label>
          Flavor<select onInput=${(event) => setId(event.target.value)}>${flavors.map(flavorOption)}</select>
        </label>
      </div>
    </section>`;
}

function room(limits, flavor) {
  const left = ({ name, limit, used, needs }) => ({
    fits: Math.max(0, Math.floor((limits[limit] - limits[used]) / needs(flavor))),
    note: `into the project's quota of ${name}`,
  });
  const [tightest] = QUOTAS.filter(({ limit }) => limits[limit] >= 0).map(left).sort((a, b) => a.fits - b.fits);
  return tightest ?? { fits: Infinity, note: "into the project's quota, which has no limit" };
}

/** The marks and loads that a list of moves puts on the map. */
import { count, number } from "../format.js";

const MOST_QUERY_CHARACTERS = 3000; // proxies limit the length of a URL
const NOTHING = { servers: 0, vcpus: 0, ram: 0 };

/** A share from 0 to 1 as "42%", rounded as in the planner's reasons. */
export const share = new Intl.NumberFormat("en", { style: "percent", roundingMode: "halfEven" }).format;

/** A host's load as the planner defines it: the larger used share of its CPUs and memory, after adding to both. */
export function loadOf({ server_count: servers, vcpus, memory_mb: memory }, added = NOTHING) {
  if (servers + added.servers <= 0) return 0; // the memory that the host reserves for itself is no load
  const used = ([amount, total], more) => (total ? Math.max(0, amount + more) / total : 1);
  return Math.max(used(vcpus, added.vcpus), used(memory, added.ram));
}

/** The servers of a host's batch name their source only once they move. */
export const withSource = (servers, host) => servers.map((server) => ({ ...server, source: server.source ?? host }));

/** The value of the map's parameter `hosts`, with as many of the names as fit into a URL. */
export function joinNames(names) {
  let length = 0;
  const fits = (name) => (length += encodeURIComponent(`${name},`).length) <= MOST_QUERY_CHARACTERS;
  return [...new Set(names)].filter(Boolean).filter(fits).join(",");
}

/** The loads {host, before, after} of the hosts that planned moves change. flavors: by the ID of the server. */
export function loadsAfter(servers, hosts, flavors) {
  const added = new Map();
  function add(host, { vcpus, ram }, sign) {
    const sum = added.get(host) ?? NOTHING;
    added.set(host, { servers: sum.servers + sign, vcpus: sum.vcpus + sign * vcpus, ram: sum.ram + sign * ram });
  }
  for (const { server, source, destination } of servers.filter(({ status }) => status === "waiting")) {
    if (!flavors.has(server)) continue; // it has left the host since the plan was made
    add(source, flavors.get(server), -1);
    add(destination, flavors.get(server), 1);
  }
  const loads = (host) => ({ host: host.name, before: loadOf(host), after: loadOf(host, added.get(host.name)) });
  return hosts.filter(({ name }) => added.has(name)).map(loads);
}

/** By host, the {kind, label, text} of its card: how many servers leave it, arrive at it, or cannot leave it. */
export function marksOf(servers) {
  const sums = new Map();
  function add(host, key) {
    if (!sums.has(host)) sums.set(host, { leave: 0, arrive: 0, stay: 0 });
    sums.get(host)[key]++;
  }
  for (const { status, source, destination } of servers.filter((server) => server.status !== "gone")) {
    if (source) add(source, status === "stays" ? "stay" : "leave");
    if (destination && status !== "stays") add(destination, "arrive");
  }
  return new Map([...sums].map(([host, sum]) => [host, markOf(sum)]));
}

function markOf({ leave, arrive, stay }) {
  const parts = [leave && `−${number(leave)}`, arrive && `+${number(arrive)}`, stay && `${number(stay)} cannot move`];
  const [leaving, arriving] = [leave, arrive].map((servers) => count(servers, "server"));
  return {
    kind: !leave && !arrive ? "blocked" : leave > arrive ? "source" : "destination",
    label: parts.filter(Boolean).join(", "),
    text: `Source of ${leaving}, destination of ${arriving}`,
  };
}

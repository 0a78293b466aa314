/** The requests of the view: the live state of drains, rebalancing and recoveries, and their plans. */
import { api } from "../api.js";
import { compute } from "../compute.js";
import { usePoll } from "../hooks.js";
import { joinNames, loadsAfter, withSource } from "./marks.js";

const INTERVAL = 1000;

export const hostPath = (host, name) => `scheduler/hosts/${encodeURIComponent(host)}/${name}`;

/** Poll the member `name` of a document. It is the same object until it changes. */
function useDocument(path, name) {
  async function load(signal, previous) {
    const found = (await api(path, { signal }))[name];
    return JSON.stringify(found) === JSON.stringify(previous) ? previous : found;
  }
  return usePoll(load, INTERVAL, [path]);
}

/** The pause, the modes and the latest recovery of each host. */
export const useHighAvailability = () => useDocument("scheduler/ha", "ha");

export const useRebalance = () => useDocument("scheduler/rebalance?optional=true", "rebalance");

/** A host's latest drain, restore or evacuation. */
export const useBatch = (host) => useDocument(hostPath(host, "batch?optional=true"), "batch");

/** The plan {servers, hosts} of a "drain" or a "recovery". The API names no loads, so they follow from the flavors. */
export async function loadHostPlan(host, kind, signal) {
  const servers = withSource((await api(hostPath(host, `${kind}-plan`), { signal })).servers, host);
  const names = joinNames([host, ...servers.map(({ destination }) => destination)]);
  const [{ map }, details] = await Promise.all([
    api(`scheduler/map?${new URLSearchParams({ hosts: names })}`, { signal }),
    compute(`servers/detail?${new URLSearchParams({ all_tenants: 1, host })}`, { signal }),
  ]);
  const flavors = new Map(details.servers.map(({ id, flavor }) => [id, flavor]));
  return { servers, hosts: loadsAfter(servers, map.hosts, flavors) };
}

/** request: the goal and the limits of a rebalancing. */
export async function loadRebalancePlan(request, signal) {
  return (await api(`scheduler/rebalance-plan?${new URLSearchParams(request)}`, { signal })).plan;
}

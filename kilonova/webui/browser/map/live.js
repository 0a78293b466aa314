/** The live data of the map. Each poll is answered at once, and the hosts are sent only after a change. */
import { api, session } from "../api.js";
import { usePoll } from "../hooks.js";

export const INTERVAL = 700;

/** The map of hosts. excerpt: the query parameters zone, search, offset and hosts. */
export function useMap(excerpt) {
  const query = String(new URLSearchParams(excerpt));
  async function load(signal, previous) {
    const { version, map } = await api(`scheduler/map?${query}&known=${previous?.version ?? ""}`, { signal });
    return map ? { ...map, version } : previous;
  }
  return usePoll(load, INTERVAL, [query, session.troubledHosts]); // a missed heartbeat does not change the version
}

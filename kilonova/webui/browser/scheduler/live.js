/** The live data of the view. Each poll is answered at once, and large answers come only after a change. */
import { api } from "../api.js";
import { sleep, usePoll } from "../hooks.js";
import { INTERVAL } from "../map/live.js";

const DRY_RUN_LIFETIME = 60_000; // the map does not show every change that matters, such as new extra specs
const DEBOUNCE = 120; // milliseconds to wait for more typing before a dry run is sent

/** The latest decisions, newest first. */
export function useDecisions(onlyFailed) {
  const path = `scheduler/decisions?limit=40&with_subject=true${onlyFailed ? "&outcome=no_valid_host" : ""}`;
  async function load(signal, previous) {
    const { decisions } = await api(path, { signal });
    return JSON.stringify(decisions) === JSON.stringify(previous) ? previous : decisions;
  }
  return usePoll(load, 2 * INTERVAL, [path]);
}

/** One decision with the names of its hosts. It is read again when `identity` changes, as after a reset. */
export function useDecision(reference, identity) {
  const path = `scheduler/decisions/${encodeURIComponent(reference)}?with_hosts=true`;
  const load = async (signal) => reference && { reference, ...(await api(path, { signal })) };
  const { data, error } = usePoll(load, 0, [reference, identity]);
  return { data: data?.reference === reference ? data : null, error };
}

/** The answer to "capacity" or "simulate". It is asked again when the body or the ref `cloudState` has changed. */
export function useDryRun(name, body, cloudState) {
  async function load(signal, previous) {
    if (!body) return null;
    if (!previous) await sleep(DEBOUNCE);
    const state = cloudState.current;
    if (previous && previous.state === state && Date.now() < previous.until) return previous;
    const answer = await api(`scheduler/${name}`, { body: { [name]: body }, signal });
    return { ...answer, state, until: Date.now() + DRY_RUN_LIFETIME };
  }
  return usePoll(load, 2 * INTERVAL, [JSON.stringify(body)]);
}

/** The view Hosts: plans, migrations and recoveries on the map. The query of the address chooses the panel. */
import { count } from "../format.js";
import { loadStyle } from "../hooks.js";
import { Hosts } from "../map/hosts.js";
import { useMap } from "../map/live.js";
import { html, useEffect, useMemo, useRef, useState } from "../ui.js";
import { isUnfinished } from "./batch.js";
import { HostPanel } from "./host.js";
import { useHighAvailability, useRebalance } from "./live.js";
import { joinNames, loadOf, marksOf, share, withSource } from "./marks.js";
import { listCurrent, Overview, Toolbar } from "./overview.js";
import { focusPanel, open } from "./panel.js";
import { DrainPlan, GOALS, RebalancePlan, RecoveryPlan } from "./plans.js";
import { isFenced } from "./recovery.js";

await Promise.all(["../map/map.css", "view.css"].map((name) => loadStyle(new URL(name, import.meta.url))));

const MANY_HOSTS = 60; // with more, a preview hides the hosts that it leaves as they are
const select = (host) => open({ host });

export default function HostsView({ query }) {
  const [ha, rebalance] = [useHighAvailability(), useRebalance()];
  const [ofPanel, setMarked] = useState();
  const ofCloud = useMemo(() => listActivity(ha.data, rebalance.data), [ha.data, rebalance.data]);
  const address = JSON.stringify(query);
  useFocus(address);
  return html`
    <div class="host-view">
      <${Toolbar} ...${{ ha, rebalance }} />
      <${Side} key=${address} ...${{ query, ha, rebalance, setMarked }} />
      <${MarkedMap} marked=${ofPanel ?? ofCloud} ha=${ha.data} selected=${query.host} />
    </div>`;
}

function Side({ query: { host, plan, ...limits }, ha, rebalance, setMarked }) {
  if (host && plan === "drain") return html`<${DrainPlan} ...${{ host, setMarked }} />`;
  if (host && plan === "recovery") return html`<${RecoveryPlan} ...${{ host, setMarked }} />`;
  if (host) return html`<${HostPanel} name=${host} ...${{ ha, setMarked }} />`;
  if (!Object.hasOwn(GOALS, plan)) return html`<${Overview} ...${{ ha, rebalance }} />`;
  return html`<${RebalancePlan} goal=${plan} onStart=${rebalance.reload} ...${{ limits, setMarked }} />`;
}

/** When the panel changes, take the keyboard to it, unless it was closed in favour of a card. */
function useFocus(address) {
  const shown = useRef(address);
  useEffect(() => {
    if (shown.current === address) return;
    shown.current = address;
    if (address === "{}" && document.activeElement.closest(".cards")) return;
    focusPanel();
    document.activeElement.scrollIntoView({ block: "nearest" });
  }, [address]);
}

/** The moves of the current recoveries, and of an unfinished rebalancing. */
function listActivity(ha, rebalance) {
  const evacuations = listCurrent(ha).filter(({ status }) => status === "evacuating");
  const servers = evacuations.flatMap((recovery) => withSource(recovery.servers, recovery.host));
  return { servers: isUnfinished(rebalance) ? [...servers, ...rebalance.servers] : servers };
}

/** marked: {servers, hosts}, the moves to mark and, for a plan, the loads before and after. */
function MarkedMap({ marked, ha, selected }) {
  const [excerpt, setExcerpt] = useState({ zone: "", search: "", offset: 0 });
  const [onlyMarked, setOnlyMarked] = useState(false);
  const [grouped, setGrouped] = useState(false);
  const marks = useMemo(() => marksOf(marked.servers), [marked]);
  const notable = [selected, ...listCurrent(ha).map(({ host }) => host), ...marks.keys()];
  const { data, error, reload } = useMap({ ...excerpt, hosts: grouped ? joinNames(notable) : "" });
  useEffect(() => setGrouped(Boolean(data?.grouped)), [data]);
  useEffect(() => void (data && reload()), [marked.hosts, marks.size > 0]); // a slow poll may be seconds behind a plan
  const large = data?.zones.reduce((sum, zone) => sum + zone.host_count, 0) > MANY_HOSTS;
  useEffect(() => void (large && marked.hosts && setOnlyMarked(true)), [large, marked.hosts]);
  const kept = onlyMarked && marks.size > 0 && !excerpt.search ? new Set(notable) : null;
  const draw = () => data && { ...data, hosts: annotate(data.hosts, { ha, loads: marked.hosts, selected, kept }) };
  const map = useMemo(draw, [data, ha, marked, selected, Boolean(kept)]);
  const fateOf = useMemo(() => (name) => marks.get(name), [marks]);
  const origin = data?.hosts.length < marks.size ? "some affected hosts; open a zone for all" : "selected or affected";
  return html`
    <${Hosts} ...${{ map, error, fateOf, excerpt, setExcerpt, origin }} onOpen=${select}>
      ${marks.size > 0 && html`
        <div class="row marks muted">
          <span><span class="badge accent">−</span> servers leave</span>
          <span><span class="badge good">+</span> servers arrive</span>
          <label>
            <input type="checkbox" checked=${onlyMarked} onChange=${({ target }) => setOnlyMarked(target.checked)} />
            Only the ${count(marks.size, "affected host")}
          </label>
        </div>`}
    <//>`;
}

/** The hosts with the additions that `HostCard` shows. kept: the names of the hosts to show; null for all. */
function annotate(hosts, { ha, loads = [], selected, kept }) {
  const fenced = new Set(listCurrent(ha).filter(isFenced).map(({ host }) => host));
  const changes = new Map(loads.filter(({ before, after }) => before !== after).map((row) => [row.host, row]));
  const modes = new Map(Object.entries(ha?.hosts ?? {}));
  return hosts.filter(({ name }) => !kept || kept.has(name)).map((host) => {
    const change = changes.get(host.name);
    return {
      ...host,
      fenced: fenced.has(host.name),
      selected: host.name === selected,
      figure: change ? `${share(change.before)} → ${share(change.after)}` : share(loadOf(host)),
      note: modes.size > 0 && `HA: ${modes.get(host.name)?.mode ?? "off"}`,
    };
  });
}

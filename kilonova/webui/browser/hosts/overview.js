/** The state of the whole cloud: the bar above the map, and the panel while no host or plan is chosen. */
import { api, session } from "../api.js";
import { compare, count, number, timeOfDay } from "../format.js";
import { FormDialog } from "../forms.js";
import { html, useState } from "../ui.js";
import { PollProblem } from "../widgets.js";
import { Batch, isUnfinished } from "./batch.js";
import { HostLink, linkTo, open, Panel } from "./panel.js";
import { GOALS } from "./plans.js";
import { Recovery, RecoveryStatus } from "./recovery.js";

const MOST_IN_FULL = 3; // recoveries; each of the others has a link
const MOST_LINKS = 10;

/** The recoveries of the hosts that are still silent, the newest first. */
export function listCurrent(ha) {
  const start = ({ events }) => events[0].time;
  const current = ha?.recoveries.filter((recovery) => recovery.current) ?? [];
  return current.sort((one, other) => start(other).localeCompare(start(one)) || compare(one.host, other.host));
}

export function Toolbar({ ha, rebalance }) {
  const preview = (plan) => html`
    <button title=${GOALS[plan].purpose} onClick=${() => open({ plan })}>Preview ${plan}</button>`;
  const cells = ha.data?.unreachable_cells ?? [];
  return html`
    <section class="panel bar" aria-label="Rebalancing and high availability">
      <div class="row">
        <h2>Rebalancing</h2>${Object.keys(GOALS).map(preview)}
        ${isUnfinished(rebalance.data) && html`<a href=${linkTo({})}>Rebalancing is ${rebalance.data.status}</a>`}
      </div>
      ${ha.data && html`<${Fencing} ha=${ha.data} onChange=${ha.reload} />`}
      <div class="row alerts" role="status"><${Alerts} recoveries=${listCurrent(ha.data)} /></div>
      <${PollProblem} error=${ha.error} />
      ${cells.map((cell) => html`<p class="problem">The cell ${cell} is down. Its recoveries are missing.</p>`)}
    </section>`;
}

function Fencing({ ha: { hosts, paused }, onChange }) {
  const [asked, setAsked] = useState();
  const having = (mode) => Object.values(hosts).filter((host) => host.mode === mode).length;
  const phrase = ([mode, text]) => having(mode) > 0 && `${text} for ${count(having(mode), "host")}`;
  const modes = Object.entries({ recover: "enabled", report: "report only" }).map(phrase).filter(Boolean).join(", ");
  const send = () => api("scheduler/ha", { method: "PUT", body: { ha: { paused: asked.paused } } }).finally(onChange);
  const change = paused
    ? { paused: false, verb: "Resume fencing", text: "Failed hosts in the mode recover are fenced and evacuated." }
    : { paused: true, verb: "Pause fencing", text: "The servers of a host that fails stay down until you resume." };
  return html`
    <div class="row">
      <h2>High availability</h2>
      <span class="muted">${modes || html`off; see <code>kilonova ha enable</code>`}</span>
      ${paused && html`<span class="badge warn">fencing is paused</span>`}
      ${(modes || paused) && html`<button onClick=${() => setAsked(change)}>${change.verb}</button>`}
      ${asked && html`
        <${FormDialog} title="${asked.verb}?" text=${asked.text} verb=${asked.verb} onSubmit=${send}
          onClose=${() => setAsked(null)} />`}
    </div>`;
}

/** They stay in sight whatever the panel shows. */
function Alerts({ recoveries }) {
  const open = recoveries.filter(({ status }) => !["done", "cancelled"].includes(status));
  const alert = ({ uuid, host, status }) => html`
    <span key=${uuid}>
      <a href=${linkTo({ host })}>Recovery of ${host}</a> <${RecoveryStatus} status=${status} />
    </span>`;
  const more = open.length - MOST_IN_FULL;
  return [open.slice(0, MOST_IN_FULL).map(alert), more > 0 && html`<a href=${linkTo({})}>${number(more)} more</a>`];
}

export function Overview({ ha, rebalance }) {
  const current = listCurrent(ha.data);
  const earlier = ha.data?.recoveries.filter((recovery) => !recovery.current) ?? [];
  const disabled = session.troubledHosts?.filter(({ state }) => state === "disabled") ?? [];
  const inFull = (recovery) => html`<${Recovery} key=${recovery.uuid} recovery=${recovery} onChange=${ha.reload} />`;
  const status = (recovery) => [recovery.host, html`<${RecoveryStatus} status=${recovery.status} />`];
  const remaining = ({ name, servers }) => [name, html`<span class="muted">${count(servers, "server")}</span>`];
  const latest = rebalance.data;
  return html`
    <${Panel} title="Activity">
      <p class="muted" hidden=${current.length > 0}>
        Select a host to drain or restore it. The recovery of a failed host appears here by itself.
      </p>
      <${PollProblem} error=${rebalance.error} />
      ${current.slice(0, MOST_IN_FULL).map(inFull)}
      <${HostLinks} title="More recoveries" rows=${current.slice(MOST_IN_FULL).map(status)} />
      <${HostLinks} title="Hosts in maintenance" rows=${disabled.map(remaining)} />
      ${latest && html`
        <${Batch} key=${latest.started_at} title="Rebalancing to ${latest.goal}, since ${timeOfDay(latest.started_at)}"
          batch=${latest} path="scheduler/rebalance" name="rebalance" onChange=${rebalance.reload} />`}
      <${HostLinks} title="Earlier recoveries" rows=${earlier.map(status)} />
    <//>`;
}

/** rows: pairs of a host's name and what to show beside it. */
function HostLinks({ title, rows }) {
  const [all, setAll] = useState(false);
  const row = ([host, note]) => html`<li key=${host} class="row spread"><${HostLink} host=${host} />${note}</li>`;
  return rows.length > 0 && html`
    <section class="stack part" aria-label=${title}>
      <h3>${title}</h3>
      <ul class="stack">${(all ? rows : rows.slice(0, MOST_LINKS)).map(row)}</ul>
      ${!all && rows.length > MOST_LINKS && html`
        <button onClick=${() => setAll(true)}>Show all ${number(rows.length)}</button>`}
    </section>`;
}

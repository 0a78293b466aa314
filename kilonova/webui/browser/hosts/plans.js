/** The previews of a drain, a recovery and a rebalancing. They change nothing until the operator starts them. */
import { api } from "../api.js";
import { compute } from "../compute.js";
import { count, number } from "../format.js";
import { Form } from "../forms.js";
import { usePoll } from "../hooks.js";
import { html, useState } from "../ui.js";
import { Problem } from "../widgets.js";
import { PARALLEL } from "./batch.js";
import { hostPath, loadHostPlan, loadRebalancePlan } from "./live.js";
import { share } from "./marks.js";
import { Moves } from "./moves.js";
import { open, Panel, useMarks } from "./panel.js";

export const GOALS = {
  spread: { purpose: "Evens the loads of the hosts.", needless: "No move would make the loads more even." },
  pack: { purpose: "Empties as many hosts as possible.", needless: "No further host can be emptied." },
};
const REPLANNED = "The moves are planned again at the start, so they differ if the cloud has changed.";

/** load(signal): returns the plan. children(plan, moves): what to show between its summary and its servers. */
function Plan({ title, purpose, load, setMarked, onClose, staying, options, children }) {
  const [round, setRound] = useState(0);
  const { data, error } = usePoll(async (signal) => ({ ...(await load(signal)), round }), 0, [round]);
  const plan = !error && data?.round === round ? data : null;
  const moves = plan?.servers.filter(({ status }) => status === "waiting").length;
  const stays = plan?.servers.length - moves;
  useMarks(setMarked, plan);
  return html`
    <${Panel} title=${title} onClose=${onClose}>
      <p class="muted">${purpose}</p>
      ${options}
      <div class="row spread">
        <p role="status" class="outcome">
          ${plan ? `${count(moves, "move")}${stays ? `, ${count(stays, "server")} cannot move` : ""}` : null}
          ${!plan && (error ? "No plan" : "Planning…")}
        </p>
        <button onClick=${() => setRound(round + 1)}>Plan again</button>
      </div>
      <${Problem} error=${error} />
      ${plan && html`
        ${moves > 0 && html`<${Loads} hosts=${plan.hosts} />`}
        ${children?.(plan, moves)}
        <h3 class="visually-hidden">Servers</h3>
        <${Moves} servers=${plan.servers} staying=${staying} planned />`}
    <//>`;
}

function Loads({ hosts }) {
  function row(when, label) {
    const loads = hosts.map((host) => host[when]).sort((one, other) => one - other);
    const empty = loads.filter((load) => load === 0).length;
    return html`
      <tr><th scope="row">${label}</th><td>${share(loads[0])}</td><td>${share(loads.at(-1))}</td>
        <td>${number(empty)}</td></tr>`;
  }
  return hosts.length > 0 && html`
    <table class="loads" aria-label="Loads">
      <thead>
        <tr><th>Load of ${count(hosts.length, "host")}</th><th>Lowest</th><th>Highest</th><th>Empty</th></tr>
      </thead>
      <tbody>${row("before", "Before")}${row("after", "After")}</tbody>
    </table>`;
}

export function DrainPlan({ host, setMarked }) {
  async function start(values) {
    await api(hostPath(host, "batch"), { body: { batch: { kind: "drain", ...values } } });
    open({ host });
  }
  return html`
    <${Plan} title="Drain plan for ${host}" load=${(signal) => loadHostPlan(host, "drain", signal)}
      purpose="A drain disables the host, and migrates its servers to other hosts."
      setMarked=${setMarked} onClose=${() => open({ host })}>
      ${() => html`
        <${Form} fields=${[PARALLEL]} verb="Start drain" onSubmit=${start} />
        <small class="muted">The scheduler chooses each destination again when the move starts.</small>`}
    <//>`;
}

export const RecoveryPlan = ({ host, setMarked }) => html`
  <${Plan} title="Recovery plan for ${host}" load=${(signal) => loadHostPlan(host, "recovery", signal)}
    purpose="The evacuations that would follow if this host were fenced now." staying="Would not be recovered"
    setMarked=${setMarked} onClose=${() => open({ host })} />`;

/** limits: the values of LIMITS, as the address has them. */
export function RebalancePlan({ goal, limits, setMarked, onStart }) {
  const given = LIMITS.filter(({ name, goals }) => limits[name] && (goals?.includes(goal) ?? true));
  const valueOf = ({ name, type }) => (type === "integer" ? Number(limits[name]) : limits[name]);
  const request = { goal, ...Object.fromEntries(given.map((field) => [field.name, valueOf(field)])) };
  async function start(values) {
    await api("scheduler/rebalance", { body: { rebalance: { ...request, ...values } } });
    onStart();
    open({});
  }
  const below = (plan, moves) => html`
    ${plan.unreachable_cells.map((cell) => html`<p class="problem">The cell ${cell} is down, and is left out.</p>`)}
    ${plan.limited && html`
      <p class="hint">The limit of ${count(plan.max_moves, "move")} ends the plan early. Raise it under Limits.</p>`}
    ${moves === 0 ? html`<p>${GOALS[goal].needless}</p>` : html`
      <${Form} fields=${[PARALLEL]} verb="Start rebalancing" onSubmit=${start} />
      <small class="muted">${REPLANNED}</small>`}`;
  return html`
    <${Plan} title="Plan to ${goal}" purpose=${GOALS[goal].purpose} setMarked=${setMarked} onClose=${() => open({})}
      load=${(signal) => loadRebalancePlan(request, signal)} options=${html`<${Limits} request=${request} />`}>
      ${below}
    <//>`;
}

async function listAggregates() {
  return (await compute("os-aggregates")).aggregates.map(({ name }) => name);
}

async function listZones() {
  return (await compute("os-availability-zone")).availabilityZoneInfo.map(({ zoneName }) => zoneName);
}

const LIMITS = [
  { name: "availability_zone", label: "Zone", suggestions: listZones },
  { name: "aggregate", label: "Aggregate", suggestions: listAggregates },
  { name: "max_moves", label: "Maximum moves", type: "integer", min: 1 },
  { name: "threshold", label: "Threshold in %", type: "integer", min: 0, goals: ["spread"] },
];

function Limits({ request: { goal, ...limits } }) {
  const fields = LIMITS.filter(({ goals }) => goals?.includes(goal) ?? true);
  return html`
    <details open=${Object.keys(limits).length > 0}>
      <summary>Limits</summary>
      <${Form} fields=${fields.map((field) => ({ ...field, initial: limits[field.name] }))} verb="Apply limits"
        onSubmit=${(values) => open({ plan: goal, ...values })} />
    </details>`;
}

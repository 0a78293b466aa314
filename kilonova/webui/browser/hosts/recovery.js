/** The recovery of a failed host: its status, what the operator must do, its events and its servers. */
import { api, session } from "../api.js";
import { timeOfDay } from "../format.js";
import { FormDialog, TaskResult, useTask } from "../forms.js";
import { troubleOf } from "../health.js";
import { html, useEffect, useState, withCode } from "../ui.js";
import { hostPath } from "./live.js";
import { withSource } from "./marks.js";
import { Moves, Progress } from "./moves.js";
import { focusPanel, linkTo } from "./panel.js";

const CONFIRM = "confirm-off";

/** By status: its tone, the orders that it offers, and the operator's task. */
const STATUSES = {
  suspected: { tone: "warn", orders: ["cancel"] },
  responding: { tone: "bad", orders: ["cancel"],
    task: "Restart the host's agent, or repair its connection. Its servers may be running, but cannot be managed." },
  reported: { tone: "warn", orders: [CONFIRM, "cancel"],
    task: "Nothing is fenced or evacuated. Repair the host, or switch it off and confirm that it is off." },
  held: { tone: "bad", orders: [CONFIRM, "cancel"],
    task: "Remove the cause, and the recovery continues. Or switch the host off, and confirm that it is off." },
  fencing: { tone: "accent", orders: [] },
  unfenced: { tone: "bad", orders: [CONFIRM, "cancel"],
    task: "Repair the fence device, which is tried again. Or switch the host off, and confirm that it is off." },
  evacuating: { tone: "accent", orders: ["cancel"] },
  incomplete: { tone: "bad", orders: ["retry", "cancel"],
    task: "Remove the reasons that are listed below, then retry. Servers that only lack room need no retry." },
  cancelled: { tone: "muted", orders: ["retry"] },
  done: { tone: "good", orders: [] },
  returned: { tone: "good", orders: [] },
};
const LABELS = { [CONFIRM]: "Confirm that the host is off", retry: "Retry", cancel: "Cancel recovery" };

const hasBeen = (recovery, status) => recovery.events.some((event) => event.status === status);

/** Whether the host is off, by a fence device or by an operator's word. */
export const isFenced = (recovery) => recovery.current && hasBeen(recovery, "evacuating");

/** A fenced host stays down after its recovery, even if its agent reports again. */
function isForcedDown(recovery) {
  const ended = recovery.status !== "evacuating" && hasBeen(recovery, "evacuating");
  return ended && troubleOf(recovery.host)?.state === "down";
}

export const RecoveryStatus = ({ status }) => html`<span class="badge ${STATUSES[status].tone}">${status}</span>`;

const controlsOf = (recovery) => (recovery.current ? STATUSES[recovery.status] : { orders: [] });

/** Give it the key of the recovery's UUID, so that an open dialog never applies to a later failure. */
export function Recovery({ recovery, onChange }) {
  const { host, status, reason, events, servers } = recovery;
  const [asked, setAsked] = useState();
  const request = useTask();
  const { orders, task } = controlsOf(recovery);
  const offered = orders.includes(asked);
  useEffect(() => void (offered || setAsked(null)), [offered]); // for example, the host has returned meanwhile
  async function send(order) {
    const body = { recovery: { order, uuid: recovery.uuid } };
    await api(hostPath(host, "recovery"), { method: "PUT", body }).finally(onChange);
    setTimeout(focusPanel); // after the dialog has closed
  }
  const press = (order) => (order === "retry" ? request.run(() => send(order)) : setAsked(order));
  const button = (order) => html`
    <button key=${order} class=${order === CONFIRM ? "danger" : ""} onClick=${() => press(order)}>
      ${LABELS[order]}</button>`;
  const Dialog = asked === CONFIRM ? ConfirmOff : ConfirmCancel;
  return html`
    <section class="stack part" aria-label="Recovery of ${host}">
      <div class="row spread"><h3>Recovery of ${host}</h3><${RecoveryStatus} status=${status} /></div>
      <p>${withCode(reason)}</p>
      ${task && html`<p class="task"><b>What to do:</b> ${task}</p>`}
      <${Progress} servers=${servers} verb="evacuated" />
      ${orders.length > 0 && html`<div class="row">${orders.map(button)}</div>`}
      ${orders.includes(CONFIRM) && html`<a href=${linkTo({ host, plan: "recovery" })}>Preview the evacuations</a>`}
      <${TaskResult} task=${request} />
      <ol class="events" aria-label="Events">${events.map(event)}</ol>
      <${Moves} servers=${withSource(servers, host)} staying="Not recovered" />
      ${isForcedDown(recovery) && html`<${ReturnToService} host=${host} />`}
      ${offered && html`<${Dialog} host=${host} onSubmit=${() => send(asked)} onClose=${() => setAsked(null)} />`}
    </section>`;
}

function event({ time, status, reason, user_id: user }) {
  return html`
    <li>
      <time class="muted" datetime=${time} title=${time}>${timeOfDay(time)}</time>
      <span>
        <b class=${STATUSES[status].tone}>${status}</b> ${withCode(reason)}
        ${user && html` <span class="muted">By ${user === session.user.id ? session.user.name : user}.</span>`}
      </span>
    </li>`;
}

const ReturnToService = ({ host }) => html`
  <p class="muted">A fenced host stays forced down. When it is repaired and its agent has started, run:</p>
  <pre>openstack compute service set --up ${host} nova-compute</pre>`;

function ConfirmOff({ host, onSubmit, onClose }) {
  const text = html`
    <strong class="bad">If ${host} is still running, its servers will run twice, and can destroy their data.</strong>
    ${" "}Its protected servers start on other hosts at once, and Kilonova makes no further check. A host that does not
    ${" "}respond may only be cut off from the network: check its power at its BMC or on site. The confirmation is
    ${" "}recorded with your user ID.`;
  async function submit({ name }) {
    if (name.trim() !== host) throw new Error(`The name is not ${host}. Nothing was confirmed.`);
    await onSubmit();
  }
  return html`
    <${FormDialog} title="Is ${host} powered off?" text=${text} verb="It is off: evacuate its servers" danger
      fields=${[{ name: "name", label: "Type the name of the host to confirm", required: true }]}
      onSubmit=${submit} onClose=${onClose} />`;
}

const ConfirmCancel = ({ host, ...dialog }) => html`
  <${FormDialog} title="Cancel the recovery of ${host}?" verb="Stop the recovery" danger ...${dialog}
    text="Evacuations that have begun will finish. The other servers stay on the host until you retry." />`;

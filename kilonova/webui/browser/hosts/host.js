/** The panel of one host: its facts, its latest drain or restore, and its latest recovery. */
import { api } from "../api.js";
import { count } from "../format.js";
import { FormDialog } from "../forms.js";
import { HostFacts, HostServers } from "../map/cards.js";
import { useMap } from "../map/live.js";
import { html, useMemo, useState } from "../ui.js";
import { PollProblem } from "../widgets.js";
import { Batch, isUnfinished, PARALLEL } from "./batch.js";
import { hostPath, useBatch } from "./live.js";
import { withSource } from "./marks.js";
import { focusPanel, open, Panel, useMarks } from "./panel.js";
import { isFenced, Recovery } from "./recovery.js";

const TITLES = { drain: "Drain", "cross-cell-drain": "Drain to other cells", restore: "Restore" };

export function HostPanel({ name, ha, setMarked }) {
  const map = useMap({ search: name }); // the map beside the panel may show other hosts
  const host = map.data?.hosts.find((row) => row.name === name);
  const latest = useBatch(name);
  const batch = useMemo(() => latest.data && withHosts(latest.data), [latest.data]);
  const recovery = ha.data?.recoveries.find((row) => row.host === name);
  useMarks(setMarked, isUnfinished(batch) ? batch : null);
  function close() {
    open({});
    document.getElementById(`host-${name}`)?.querySelector("button").focus();
  }
  const recoveryPart = recovery && html`
    <${Recovery} key=${recovery.uuid} recovery=${recovery} onChange=${ha.reload} />`;
  return html`
    <${Panel} title=${name} onClose=${close}>
      <${PollProblem} error=${map.error ?? (host && latest.error)} />
      ${map.data && !host && html`<p class="problem" role="alert">The host ${name} was not found.</p>`}
      ${host && html`
        <${HostFacts} host=${{ ...host, fenced: recovery && isFenced(recovery) }}>
          ${ha.data && html`<dt>HA mode</dt><dd>${describeMode(ha.data.hosts[name])}</dd>`}
        <//>
        ${host.servers.length > 0 && html`
          <details><summary>${count(host.servers.length, "server")}</summary><${HostServers} host=${host} /></details>`}
        <${Actions} host=${host} batch=${batch} onChange=${latest.reload} />`}
      ${recovery?.current && recoveryPart}
      ${batch?.kind in TITLES && html`
        <${Batch} key=${batch.uuid} title=${TITLES[batch.kind]} batch=${batch} path=${hostPath(name, "batch")}
          name="batch" onChange=${latest.reload} />`}
      ${!recovery?.current && recoveryPart}
    <//>`;
}

const describeMode = ({ mode = "off", shared_storage: shared } = {}) => (shared ? `${mode}, shared storage` : mode);

/** The batch with its own host as the source of each move or, in a restore, as the destination. */
function withHosts(batch) {
  const inwards = (server) => ({ ...server, destination: batch.host });
  const servers = batch.kind === "restore" ? batch.servers.map(inwards) : withSource(batch.servers, batch.host);
  return { ...batch, servers };
}

function Actions({ host: { name, state }, batch, onChange }) {
  const [restoring, setRestoring] = useState(false);
  const idle = state !== "down" && !isUnfinished(batch);
  const restored = batch?.kind === "restore" && batch.status === "done";
  const restorable = batch && !(restored && state === "up" && batch.servers.every(({ status }) => status !== "stays"));
  async function restore(values) {
    await api(hostPath(name, "batch"), { body: { batch: { kind: "restore", ...values } } });
    onChange();
    setTimeout(focusPanel); // after the dialog has closed
  }
  return html`
    <div class="row">
      ${idle && html`
        <button class="primary" onClick=${() => open({ host: name, plan: "drain" })}>Preview drain</button>`}
      ${idle && restorable && html`<button onClick=${() => setRestoring(true)}>Restore</button>`}
      <button onClick=${() => open({ host: name, plan: "recovery" })}>Preview recovery</button>
    </div>
    ${state === "down" && html`<p class="muted">A host that is down can be neither drained nor restored.</p>`}
    ${restoring && html`
      <${FormDialog} title="Restore ${name}" fields=${[PARALLEL]} verb="Start restore" onSubmit=${restore}
        text="This enables the host, and migrates back the servers that were drained or evacuated from it."
        onClose=${() => setRestoring(false)} />`}`;
}

/** Faults on demand. The API describes each kind of fault with its parameters, and the forms follow from that. */
import { api } from "../api.js";
import { compute, hostNames, images } from "../compute.js";
import { count } from "../format.js";
import { FormDialog } from "../forms.js";
import { usePoll } from "../hooks.js";
import { html, useState } from "../ui.js";
import { Problem } from "../widgets.js";
import { Item, Panel, useResource } from "./panel.js";

/** Values to offer, by the name of a parameter. */
const SUGGESTIONS = {
  host: hostNames,
  image: async () => (await images()).map(([, name]) => name),
  server: async () => (await compute("servers?all_tenants=1&limit=200")).servers.map(({ name }) => name),
};

const capitalized = (text) => text[0].toUpperCase() + text.slice(1);

export function Faults() {
  const faults = useResource("faults");
  const item = ({ id, description, hits, remaining }) => html`
    <${Item} key=${id} title=${description} note="${count(hits, "hit")}${remaining ? `, ${remaining} to go` : ""}">
      <button onClick=${() => faults.press("DELETE", `/${id}`)}>Remove</button>
    <//>`;
  return html`
    <${Panel} title="Faults" text="Break the cloud on purpose, and see how your code copes." resource=${faults}>
      <${Kinds} onAdd=${(fault) => faults.change("POST", "", { fault })} />
      <ul class="active-faults">${faults.data?.map(item)}</ul>
      ${faults.data?.length === 0 && html`<p class="muted">No fault is active.</p>`}
      ${faults.data?.length > 1 && html`<div><button onClick=${() => faults.press("DELETE")}>Remove all</button></div>`}
    <//>`;
}

function Kinds({ onAdd }) {
  const { data, error } = usePoll(() => api("lab/fault-kinds"));
  const [chosen, setChosen] = useState(null);
  const button = (kind) => html`
    <button onClick=${() => setChosen(kind)}>
      <strong>${kind.name}</strong> <small class="muted">${capitalized(kind.summary)}</small>
    </button>`;
  return html`
    <${Problem} error=${error} />
    <div class="fault-kinds">${data?.fault_kinds.map(button)}</div>
    ${chosen && html`
      <${FormDialog} title="Add a fault: ${chosen.name}" text=${capitalized(chosen.summary)} verb="Add fault"
        fields=${chosen.parameters.map(fieldOf)} onClose=${() => setChosen(null)}
        onSubmit=${(values) => onAdd({ kind: chosen.name, ...values })} />`}`;
}

function fieldOf({ name, type, required, default: initial, choices, help }) {
  const label = capitalized(name.replaceAll("_", " "));
  const options = choices?.map((choice) => [choice, choice]);
  const suggestions = SUGGESTIONS[name];
  return { name, label, type: type === "string" ? "text" : type, required, initial, options, suggestions, help };
}

/**
 * Forms that are declared as rows, inline or in a dialog, and the state of the request that they send.
 *
 * A field is {name, label, type, required, initial, help, min, options, preferred, suggestions, shown}.
 * type: "text" (default), "password", "integer", "number", "lines" (a text area) or "several" (of the options).
 * options: a list of [value, label], or an async function that returns one. preferred: a pattern for the label of the
 * option to preselect. suggestions: an async function that returns values to offer; others may be typed too.
 * shown(values): whether the field applies, given the values of the others.
 */
import { loadStyle, usePoll } from "./hooks.js";
import { html, useEffect, useRef, useState } from "./ui.js";
import { Problem } from "./widgets.js";

await loadStyle(new URL("forms.css", import.meta.url));

const STEPS = { integer: "1", number: "any" };

/** Runs one async function at a time. A string that it returns becomes the `message`. */
export function useTask() {
  const [state, setState] = useState({});
  async function run(work) {
    if (state.busy) return;
    setState({ busy: true });
    try {
      setState({ message: await work() });
    } catch (error) {
      setState({ error });
    }
  }
  return { ...state, run };
}

export function TaskResult({ task }) {
  return html`
    <p class="task-message good" role="status">${task.message}</p>
    <${Problem} error=${task.error} />`;
}

/** onSubmit gets the values of the fields that are not empty, by name. */
export function Form({ fields = [], verb, danger, onSubmit, onCancel }) {
  const task = useTask();
  const [entered, setEntered] = useState({});
  const current = ({ currentTarget }) => valuesOf(new FormData(currentTarget), fields);
  const applying = fields.filter(({ shown }) => !shown || shown(entered));
  function submit(event) {
    event.preventDefault();
    const values = current(event);
    task.run(() => onSubmit(values));
  }
  return html`
    <form class="declared" onSubmit=${submit} onChange=${(event) => setEntered(current(event))}>
      <div class="inputs">${applying.map((field) => html`<${Field} key=${field.name} field=${field} />`)}</div>
      <${TaskResult} task=${task} />
      <div class="row">
        ${onCancel && html`<button type="button" onClick=${onCancel}>Cancel</button>`}
        <button class=${danger ? "danger" : "primary"} aria-disabled=${task.busy}>${verb}</button>
      </div>
    </form>`;
}

/** A modal form. It stays open and shows the error if onSubmit fails. */
export function FormDialog({ title, text, onSubmit, onClose, ...form }) {
  const dialog = useRef();
  const close = () => dialog.current?.close();
  useEffect(() => dialog.current.showModal(), []);
  return html`
    <dialog ref=${dialog} aria-label=${title} onClose=${onClose}>
      <h2>${title}</h2>
      ${text && html`<p>${text}</p>`}
      <${Form} ...${form} onCancel=${close} onSubmit=${(values) => onSubmit(values).then(close)} />
    </dialog>`;
}

function valuesOf(data, fields) {
  const filled = fields.filter(({ name }) => data.get(name));
  const valueOf = ({ name, type }) => {
    if (type === "several") return data.getAll(name);
    return type in STEPS ? Number(data.get(name)) : data.get(name);
  };
  return Object.fromEntries(filled.map((field) => [field.name, valueOf(field)]));
}

function Field({ field }) {
  const optional = !field.required && field.initial == null;
  const title = html`${field.label} ${optional && html`<small>(optional)</small>`}`;
  const help = field.help && html`<small>${field.help}</small>`;
  if (field.type === "several") {
    return html`<fieldset class="whole"><legend>${title}</legend><${Checkboxes} ...${field} />${help}</fieldset>`;
  }
  const Control = field.options ? Select : field.type === "lines" ? TextArea : Input;
  return html`
    <label class=${Control === TextArea ? "whole" : ""}>
      <span>${title}</span><${Control} ...${field} optional=${optional} />${help}
    </label>`;
}

const useOptions = (options) => usePoll(async () => (Array.isArray(options) ? options : options()));

const TextArea = ({ name, required }) => html`
  <textarea name=${name} required=${required} rows="3" spellcheck=${false} />`;

function Checkboxes({ name, options }) {
  const { data, error } = useOptions(options);
  const box = ([value, label]) => html`
    <label key=${value}><input type="checkbox" name=${name} value=${value} />${label}</label>`;
  return html`<div class="checkboxes">${data?.map(box)}</div><${Problem} error=${error} />`;
}

function Input({ name, type = "text", required, initial, min, suggestions }) {
  const { data } = usePoll(async () => suggestions?.());
  const list = data && `${name}-suggestions`;
  return html`
    <input name=${name} type=${type in STEPS ? "number" : type} step=${STEPS[type]} min=${min}
      required=${required} defaultValue=${initial ?? ""} autocomplete="off" list=${list} />
    ${list && html`<datalist id=${list}>${data.map((value) => html`<option value=${value} />`)}</datalist>`}`;
}

function Select({ name, options, optional, initial, preferred }) {
  const { data, error } = useOptions(options);
  const first = initial ?? data?.find(([, label]) => preferred?.test(label))?.[0];
  const option = ([value, label]) => html`
    <option key=${value} value=${value} defaultSelected=${value === first}>${label}</option>`;
  return html`
    <select name=${name} required=${!optional}>
      ${optional && html`<option value="">Not set</option>`}
      ${data?.map(option)}
    </select>
    ${!optional && data?.length === 0 && html`<small>There is none to choose.</small>`}
    <${Problem} error=${error} />`;
}

/** The recording of API calls: making one, and comparing or replaying a saved one. */
import { api } from "../api.js";
import { count } from "../format.js";
import { html, useState } from "../ui.js";
import { Panel, useResource } from "./panel.js";

const ADVICE = "Before a replay, return the cloud to the state in which the recording began.";
const WORKING = "Working … A replayed call waits up to 30 s for the recorded answer.";

export function Recording() {
  const recording = useResource("recording");
  const { active, count: calls = 0, truncated } = recording.data ?? {};
  return html`
    <${Panel} title="Recording" text="Record all API calls, and use the file as a test." resource=${recording}>
      <div class="row">
        <button class="primary" onClick=${() => recording.press(active ? "DELETE" : "POST")}>
          ${active ? "Stop recording" : "Start new recording"}
        </button>
        <button disabled=${!calls} onClick=${() => recording.task.run(download)}>Download</button>
        ${active && html`<span class="badge bad">recording</span>`}
        <span class="muted">${count(calls, "call")}${truncated && "; the recording is full"}</span>
      </div>
      <${SavedRecording} task=${recording.task} comparable=${calls > 0} />
    <//>`;
}

function SavedRecording({ task, comparable }) {
  const [file, setFile] = useState(null);
  const [lines, setLines] = useState([]);
  async function send(operation) {
    setLines([]);
    const { differences } = await api(`lab/recording/${operation}`, { body: await readJson(file) });
    setLines(differences);
    return differences.length ? "" : "No difference.";
  }
  const button = (operation, label, possible) => html`
    <button disabled=${!possible} aria-disabled=${task.busy} onClick=${() => task.run(() => send(operation))}>
      ${label}
    </button>`;
  return html`
    <div class="row">
      <input type="file" accept=".json" aria-label="Saved recording"
        onChange=${({ target }) => setFile(target.files[0])} />
      ${button("diff", "Compare with this recording", file && comparable)}
      ${button("replay", "Replay", file)}
    </div>
    ${file && html`<p class="muted">${task.busy ? WORKING : ADVICE}</p>`}
    ${lines.length > 0 && html`<pre role="alert">${lines.join("\n")}</pre>`}`;
}

async function readJson(file) {
  const text = await file.text();
  try {
    return JSON.parse(text);
  } catch {
    throw new Error(`${file.name} cannot be used: it is not valid JSON.`);
  }
}

/** A plain link would not send the token. */
async function download() {
  const text = JSON.stringify(await api("lab/recording/calls"), null, 1);
  const href = URL.createObjectURL(new Blob([text], { type: "application/json" }));
  Object.assign(document.createElement("a"), { href, download: "calls.json" }).click();
  URL.revokeObjectURL(href);
}

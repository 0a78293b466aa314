/** The recording of API calls. */
import { api } from "../api.js";
import { count } from "../format.js";
import { html } from "../ui.js";
import { Panel, useResource } from "./panel.js";

const FILE = "calls.json";
const TEXT = html`Record all API calls. <code>kilonova calls replay ${FILE}</code> repeats them as a test,
  ${" "}and <code>kilonova calls diff</code> compares two files.`;

export function Recording() {
  const recording = useResource("recording");
  const { active, count: calls = 0, truncated } = recording.data ?? {};
  return html`
    <${Panel} title="Recording" text=${TEXT} resource=${recording}>
      <div class="row">
        <button class="primary" onClick=${() => recording.press(active ? "DELETE" : "POST")}>
          ${active ? "Stop recording" : "Start new recording"}
        </button>
        <button disabled=${!calls} onClick=${() => recording.task.run(download)}>Download</button>
        ${active && html`<span class="badge bad">recording</span>`}
        <span class="muted">${count(calls, "call")}${truncated && "; the recording is full"}</span>
      </div>
    <//>`;
}

/** A plain link would not send the token. */
async function download() {
  const text = JSON.stringify(await api("lab/recording/calls"), null, 2);
  const href = URL.createObjectURL(new Blob([text], { type: "application/json" }));
  Object.assign(document.createElement("a"), { href, download: FILE }).click();
  URL.revokeObjectURL(href);
}

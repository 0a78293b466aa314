/** The lab view: faults, snapshots and reset, recordings, and further clouds. */
import { loadStyle } from "../hooks.js";
import { html } from "../ui.js";
import { Clouds } from "./clouds.js";
import { Faults } from "./faults.js";
import { Recording } from "./recording.js";
import { Snapshots } from "./snapshots.js";

await loadStyle(new URL("view.css", import.meta.url));

export default function Lab() {
  return html`
    <div class="laboratory">
      <${Faults} />
      <div class="stack"><${Snapshots} /><${Recording} /><${Clouds} /></div>
    </div>`;
}

/** The view Scheduler. Administrators see the cloud, other users their project. */
import { session } from "../api.js";
import { loadStyle } from "../hooks.js";
import { html } from "../ui.js";
import { CloudView } from "./cloud.js";
import { ProjectView } from "./project.js";

await Promise.all(["../map/map.css", "view.css"].map((name) => loadStyle(new URL(name, import.meta.url))));

/** The rest of the address names the unfolded decision, by its number or by its server. */
export default ({ path: [chosen] }) => html`<${session.admin ? CloudView : ProjectView} chosen=${chosen} />`;

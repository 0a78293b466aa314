/** The view Servers: the list at #/servers, and one server at #/servers/<id>/<tab>. */
import { loadStyle } from "../hooks.js";
import { html } from "../ui.js";
import { ServerList } from "./list.js";
import { Server } from "./server.js";

await loadStyle(new URL("view.css", import.meta.url));

export default function Servers({ path: [id, tab], query }) {
  if (!id) return html`<${ServerList} search=${query} />`;
  return html`<${Server} key=${id} id=${encodeURIComponent(id)} tab=${tab} />`;
}

/** Further clouds in the same process. */
import { count } from "../format.js";
import { Form, FormDialog } from "../forms.js";
import { html, useState } from "../ui.js";
import { CopyButton } from "../widgets.js";
import { Item, Panel, useResource } from "./panel.js";

const TEXT = "Each has its own address, users and servers. With a seed, the same requests give the same ids and hosts.";
const FIELDS = [
  { name: "hosts", label: "Hosts", type: "integer", min: 1 },
  { name: "seed", label: "Seed", type: "integer", min: 0 },
];

export function Clouds() {
  const clouds = useResource("clouds");
  const [deleting, setDeleting] = useState(null);
  if (clouds.error?.status === 409) return null; // only the main cloud can have further clouds
  const item = ({ id, url, hosts, seed, credentials }) => html`
    <${Item} key=${id} title=${html`<a href="${url}/" target="_blank">${url}</a>`}
      note="${count(hosts, "host")}${seed === null ? "" : `, seed ${seed}`}">
      <${CopyButton} text=${JSON.stringify({ clouds: credentials }, null, 2)} label="Copy clouds.yaml" />
      <${CopyButton} text=${credentials.admin.auth.password} label="Copy password of admin" />
      <button class="danger" onClick=${() => setDeleting(id)}>Delete</button>
    <//>`;
  return html`
    <${Panel} title="More clouds" text=${TEXT} resource=${clouds}>
      <${Form} fields=${FIELDS} verb="Create cloud" onSubmit=${(cloud) => clouds.change("POST", "", { cloud })} />
      <ul>${clouds.data?.map(item)}</ul>
      ${deleting && html`
        <${FormDialog} title="Delete cloud ${deleting}?" text="Everything in it is lost." verb="Delete" danger
          onSubmit=${() => clouds.change("DELETE", `/${deleting}`)} onClose=${() => setDeleting(null)} />`}
    <//>`;
}

/** The button and the form that create servers. */
import { session } from "../api.js";
import { flavors, groups, images, keypairs, networks, post, zones } from "../compute.js";
import { FormDialog } from "../forms.js";
import { html, useState } from "../ui.js";

const NETWORK_MODES = { auto: "Automatic", none: "No network" };
const networkChoices = async () => [...Object.entries(NETWORK_MODES), ...(await networks())];

const FIELDS = [
  { name: "name", label: "Name", required: true },
  { name: "min_count", label: "Number of servers", type: "integer", min: 1, initial: 1 },
  { name: "flavorRef", label: "Flavor", required: true, options: flavors },
  { name: "imageRef", label: "Image", required: true, options: images },
  { name: "network", label: "Network", required: true, options: networkChoices },
  { name: "availability_zone", label: "Zone", options: zones },
  { name: "group", label: "Server group", options: groups },
  { name: "key_name", label: "Key pair", options: keypairs },
];

export function CreateServer() {
  const [open, setOpen] = useState(false);
  return html`
    <button class="primary" onClick=${() => setOpen(true)}>Create server</button>
    ${open && html`
      <${FormDialog} title="Create a server in project ${session.project.name}" verb="Create" fields=${FIELDS}
        onSubmit=${create} onClose=${() => setOpen(false)} />`}`;
}

async function create({ network, group, min_count = 1, ...fields }) {
  const { server } = await post("servers", {
    server: { ...fields, min_count, networks: network in NETWORK_MODES ? network : [{ uuid: network }] },
    "os:scheduler_hints": { group },
  });
  if (min_count === 1) location.hash = `#/servers/${server.id}`;
}

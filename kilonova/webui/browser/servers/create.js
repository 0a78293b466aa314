/** The button and the form that create servers. */
import { read, session } from "../api.js";
import { flavors, groups, images, keypairs, networks, post, zones } from "../compute.js";
import { FormDialog } from "../forms.js";
import { html, useState } from "../ui.js";

const NETWORK_MODES = { auto: "Automatic", none: "No network" };
const DISKS = { local: "Local disk, from an image", new: "New volume, from an image", existing: "Existing volume" };

const networkChoices = async () => [...Object.entries(NETWORK_MODES), ...(await networks())];

async function securityGroups() {
  const { security_groups } = await read("security-groups", { project_id: session.project.id });
  return security_groups.map(({ id, name }) => [id, name || id]);
}

async function bootableVolumes() {
  const { volumes } = await read("volumes");
  const usable = volumes.filter(({ status, bootable }) => status === "available" && bootable === "true");
  return usable.map(({ id, name, size }) => [id, `${name || id} (${size} GB)`]);
}

const FIELDS = [
  { name: "name", label: "Name", required: true },
  { name: "min_count", label: "Number of servers", type: "integer", min: 1, initial: 1 },
  { name: "flavorRef", label: "Flavor", required: true, options: flavors },
  { name: "disk", label: "Boot from", required: true, options: Object.entries(DISKS) },
  { name: "image", label: "Image", required: true, options: images, preferred: /^cirros/,
    shown: ({ disk }) => disk !== "existing" },
  { name: "size", label: "Volume size in GB", type: "integer", min: 1, required: true, initial: 10,
    help: "The volume is deleted with the server.", shown: ({ disk }) => disk === "new" },
  { name: "volume", label: "Volume", required: true, options: bootableVolumes,
    help: "The volume outlives the server.", shown: ({ disk }) => disk === "existing" },
  { name: "network", label: "Network", required: true, options: networkChoices, preferred: /^private$/ },
  { name: "availability_zone", label: "Zone", options: zones },
  { name: "group", label: "Server group", options: groups },
  { name: "key_name", label: "Key pair", options: keypairs },
  { name: "security_groups", label: "Security groups", type: "several", options: securityGroups,
    help: "Without a choice, the server gets the group default.", shown: ({ network }) => network !== "none" },
  { name: "user_data", label: "User data", type: "lines", help: "A script or a cloud-init configuration." },
];

export function CreateServer() {
  const [open, setOpen] = useState(false);
  return html`
    <button class="primary" onClick=${() => setOpen(true)}>Create server</button>
    ${open && html`
      <${FormDialog} title="Create a server in project ${session.project.name}" verb="Create" fields=${FIELDS}
        onSubmit=${create} onClose=${() => setOpen(false)} />`}`;
}

const toBase64 = (text) => (
  btoa([...new TextEncoder().encode(text)].map((byte) => String.fromCharCode(byte)).join("")));

function rootDisk({ disk, image, size, volume }) {
  if (disk === "local") return { imageRef: image };
  const source = disk === "new"
    ? { source_type: "image", uuid: image, volume_size: size, delete_on_termination: true }
    : { source_type: "volume", uuid: volume };
  return { block_device_mapping_v2: [{ ...source, destination_type: "volume", boot_index: 0 }] };
}

async function create(values) {
  const { name, flavorRef, availability_zone, key_name, network, group, min_count = 1 } = values;
  const { server } = await post("servers", {
    server: {
      name, flavorRef, availability_zone, key_name, min_count, ...rootDisk(values),
      networks: network in NETWORK_MODES ? network : [{ uuid: network }],
      security_groups: values.security_groups?.map((id) => ({ name: id })),
      user_data: values.user_data && toBase64(values.user_data),
    },
    "os:scheduler_hints": { group },
  });
  if (min_count === 1) location.hash = `#/servers/${server.id}`;
}

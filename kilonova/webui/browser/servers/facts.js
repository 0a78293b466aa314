/** The facts of a server: what it is made of, where it runs, and what its owner has set. */
import { attachedVolumes, compute, flavorSize, HOST, proxied } from "../compute.js";
import { usePoll } from "../hooks.js";
import { useProjectNames } from "../projects.js";
import { html } from "../ui.js";
import { Problem } from "../widgets.js";

const NONE = html`<span class="muted">None</span>`;
const line = (value, note) => html`<div>${value} <small class="muted">${note}</small></div>`;
const listed = (values) => (values.length ? values.map((value) => html`<div>${value}</div>`) : NONE);

const FACTS = {
  Project: ({ server }) => useProjectNames()(server.tenant_id),
  Flavor: ({ server: { flavor } }) => line(flavor.original_name, flavorSize(flavor)),
  Image: ({ server: { image } }) => (image ? html`<${ImageName} id=${image.id} />` : "Boots from a volume"),
  Place,
  Addresses,
  "Security groups": SecurityGroups,
  Volumes,
  "Key pair": ({ server }) => server.key_name ?? NONE,
  "Server group": ({ server: { server_groups: [id] = [] } }) => (id ? html`<${ServerGroup} id=${id} />` : NONE),
  Tags: ({ server: { tags = [] } }) => listed(tags),
  Metadata: ({ server }) => listed(Object.entries(server.metadata).map(([key, value]) => `${key}=${value}`)),
  Id: ({ server }) => html`<code>${server.id}</code>`,
};

export function Facts({ server }) {
  const fact = ([title, Value]) => html`<div><dt>${title}</dt><dd><${Value} server=${server} /></dd></div>`;
  return html`<dl class="panel server-facts">${Object.entries(FACTS).map(fact)}</dl>`;
}

function ImageName({ id }) {
  const { data, error } = usePoll(() => proxied(`images/${id}`), 0, [id]);
  return error ? id : data?.image.name; // the image may be deleted
}

function ServerGroup({ id }) {
  const { data, error } = usePoll(() => compute(`os-server-groups/${id}`), 0, [id]);
  if (!data) return error && id;
  return line(html`<a href="#/compute/server-groups">${data.server_group.name}</a>`, data.server_group.policy);
}

function Place({ server }) {
  const zone = `Zone ${server["OS-EXT-AZ:availability_zone"]}`;
  if (!server.hostId) return NONE;
  return server[HOST] ? line(server[HOST], zone) : zone;
}

function Addresses({ server }) {
  const lines = Object.entries(server.addresses).flatMap(([network, addresses]) =>
    addresses.map((address) => line(address.addr, `${network}, ${address["OS-EXT-IPS:type"]}`)));
  return lines.length ? lines : NONE;
}

/** The API names a group once for each port that has it. */
function SecurityGroups({ server: { security_groups: groups = [] } }) {
  const names = [...new Set(groups.map(({ name }) => name))];
  return names.length ? names.map((name) => html`<div><a href="#/networks/security-groups">${name}</a></div>`) : NONE;
}

function Volumes({ server }) {
  const ids = server["os-extended-volumes:volumes_attached"].map(({ id }) => id).join();
  const { data, error } = usePoll(async () => (ids ? describeVolumes(server) : []), 0, [ids]);
  if (error) return html`<${Problem} error=${error} />`;
  if (!ids) return NONE;
  return data?.map(({ id, displayName, device, size }) => line(displayName || id, `${device}, ${size} GB`));
}

async function describeVolumes(server) {
  const describe = async ([id, device]) => ({ ...(await proxied(`os-volumes/${id}`)).volume, device });
  return Promise.all((await attachedVolumes(server)).map(describe));
}

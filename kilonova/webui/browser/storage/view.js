/** The view Storage: lists of volumes and images. */
import { bytes, number } from "../format.js";
import { ID, lines, NAME, ResourceTabs, serverLink, STATUS } from "../resources.js";
import { html } from "../ui.js";

const serversOf = ({ attachments }) => attachments.filter(({ server_id }) => server_id);

const PAGES = [
  { path: "volumes", title: "Volumes", kinds: ["volumes", "servers"],
    owner: (volume) => volume["os-vol-tenant-attr:tenant_id"],
    columns: [
      NAME,
      STATUS,
      { title: "Size", value: ({ size }) => size, show: (size) => `${number(size)} GB`, class: "number" },
      { title: "Type", value: (volume) => volume.volume_type },
      { title: "Bootable", value: ({ bootable }) => (bootable === "true" ? "yes" : "no") },
      { title: "Attached to",
        value: (volume, { servers }) => serversOf(volume).map(({ server_id }) => servers.get(server_id)?.name),
        show: (_, volume, data) => lines(serversOf(volume).map(({ server_id, device }) => html`
          ${serverLink(server_id, data)} <small class="muted">${device}</small>`)) },
      ID,
    ] },
  { path: "images", title: "Images", kinds: ["images"], owner: (image) => image.owner,
    columns: [
      NAME,
      STATUS,
      { title: "Size", value: ({ size }) => size, show: (size) => size != null && bytes(size), class: "number" },
      { title: "Format", value: (image) => image.disk_format },
      { title: "Visibility", value: (image) => image.visibility },
      ID,
    ] },
];

export default ({ path: [path] }) => html`<${ResourceTabs} view="storage" pages=${PAGES} path=${path} />`;

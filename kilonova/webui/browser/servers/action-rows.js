/**
 * The buttons for actions on a server, in groups. The API says which of them the server's state allows.
 *
 * name: the row in the table of actions (compute/servers/actions.py). fields(server): the parameters to ask for.
 * warning: shown in a dialog first. send(server, values): the request; by default the action of that name, with the
 * values as its body. shown(server): whether the button is there at all. main: the statuses in which it is outside
 * the menu; true for all. several: whether the list offers it for selected servers, without a server as argument.
 */
import { session } from "../api.js";
import { attachedVolumes, flavors, freeVolumes, images, interfaces, networks, post, remove } from "../compute.js";

export const act = (server, name, body = null) => post(`servers/${server.id}/action`, { [name]: body });

/** Send the request of a row. */
export const perform = (row, server, values) => (row.send ? row.send(server, values) : act(server, row.name, values));

/** In `main`, it takes the place of the status of a server whose host is down. */
export const HOST_DOWN = "HOST_DOWN";

const forAdministrators = () => session.admin;
const destination = () => [{ name: "host", label: "Host", help: "Without one, the scheduler chooses." }];
const choice = (name, label, load) => (server) => [{ name, label, required: true, options: () => load(server) }];
const resetStates = () => [["active", "ACTIVE"], ["error", "ERROR"]];

export const GROUPS = {
  Power: [
    { name: "os-start", label: "Start", main: ["SHUTOFF"], several: true },
    { name: "os-stop", label: "Stop", main: ["ACTIVE"], several: true },
    { name: "reboot-soft", label: "Reboot", main: ["ACTIVE"], several: true,
      send: (server) => act(server, "reboot", { type: "SOFT" }) },
    { name: "reboot-hard", label: "Hard reboot", main: ["ERROR"], several: true,
      send: (server) => act(server, "reboot", { type: "HARD" }) },
    { name: "pause", label: "Pause" },
    { name: "unpause", label: "Unpause", main: ["PAUSED"] },
    { name: "suspend", label: "Suspend" },
    { name: "resume", label: "Resume", main: ["SUSPENDED"] },
  ],
  "Size and host": [
    { name: "resize", label: "Resize", main: ["ACTIVE", "SHUTOFF"], fields: choice("flavorRef", "Flavor", flavors) },
    { name: "confirmResize", label: "Confirm", main: ["VERIFY_RESIZE"] },
    { name: "revertResize", label: "Revert", main: ["VERIFY_RESIZE"] },
    { name: "migrate", label: "Migrate", fields: destination, shown: forAdministrators },
    { name: "os-migrateLive", label: "Live migrate", fields: destination, shown: forAdministrators, several: true,
      send: (server, { host = null }) => act(server, "os-migrateLive", { host, block_migration: "auto" }) },
    { name: "evacuate", label: "Evacuate", fields: destination, shown: forAdministrators, main: [HOST_DOWN],
      warning: "The server is rebuilt on another host. Its present host must be down." },
    { name: "shelve", label: "Shelve" },
    { name: "unshelve", label: "Unshelve", main: ["SHELVED_OFFLOADED"], shown: ({ status }) => status !== "SHELVED" },
    { name: "unshelve-on-host", label: "Unshelve", main: true, shown: ({ status }) => status === "SHELVED",
      send: (server) => act(server, "unshelve") },
  ],
  Devices: [
    { name: "attach-volume", label: "Attach volume", fields: choice("volumeId", "Volume", freeVolumes),
      send: ({ id }, volumeAttachment) => post(`servers/${id}/os-volume_attachments`, { volumeAttachment }) },
    { name: "detach-volume", label: "Detach volume", fields: choice("volume", "Volume", attachedVolumes),
      send: ({ id }, { volume }) => remove(`servers/${id}/os-volume_attachments/${volume}`) },
    { name: "attach-interface", label: "Attach interface", fields: choice("net_id", "Network", networks),
      send: ({ id }, interfaceAttachment) => post(`servers/${id}/os-interface`, { interfaceAttachment }) },
    { name: "detach-interface", label: "Detach interface", fields: choice("port", "Interface", interfaces),
      send: ({ id }, { port }) => remove(`servers/${id}/os-interface/${port}`) },
  ],
  Maintenance: [
    { name: "createImage", label: "Snapshot",
      fields: ({ name }) => [{ name: "name", label: "Image name", required: true, initial: `${name}-snapshot` }] },
    { name: "rescue", label: "Rescue", fields: () => [{ name: "rescue_image_ref", label: "Image", options: images }] },
    { name: "unrescue", label: "Unrescue", main: ["RESCUE"] },
    { name: "lock", label: "Lock", fields: () => [{ name: "locked_reason", label: "Reason" }],
      shown: ({ locked }) => !locked },
    { name: "unlock", label: "Unlock", main: true, shown: ({ locked }) => locked },
    { name: "changePassword", label: "Set password",
      fields: () => [{ name: "adminPass", label: "New password", type: "password", required: true }] },
    { name: "os-resetState", label: "Reset state", fields: choice("state", "State", resetStates),
      shown: forAdministrators },
    { name: "restore", label: "Restore", main: true, shown: ({ status }) => status === "SOFT_DELETED" },
    { name: "rebuild", label: "Rebuild", fields: choice("imageRef", "Image", images),
      warning: "The image replaces everything on the root disk." },
    { name: "delete", label: "Delete", warning: "The server and its local disks are deleted.",
      main: true, several: true, send: ({ id }) => remove(`servers/${id}`) },
  ],
};

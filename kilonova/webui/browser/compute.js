/** Calls of the Compute API, and the lists from which forms offer their options. */
import { api } from "./api.js";
import { compare, memory, number } from "./format.js";

export const HOST = "OS-EXT-SRV-ATTR:host";
export const TASK = "OS-EXT-STS:task_state";

export const compute = (path, options) => api(`compute/v2.1/${path}`, options);
export const post = (path, body) => compute(path, { method: "POST", body });
export const remove = (path) => compute(path, { method: "DELETE" });

/** Other services may be at addresses that the page must not call. Up to 2.35, Compute passes requests on to them. */
export const proxied = (path, options) =>
  compute(path, { ...options, headers: { "OpenStack-API-Version": "compute 2.35" } });

export const flavorSize = ({ vcpus, ram, disk }) => `${vcpus} vCPU, ${memory(ram)}, ${number(disk)} GB disk`;

export async function flavors() {
  const { flavors } = await compute("flavors/detail?sort_key=memory_mb&sort_dir=asc");
  return flavors.map((flavor) => [flavor.id, `${flavor.name} (${flavorSize(flavor)})`]);
}

export async function images() {
  const { images } = await proxied("images?status=ACTIVE");
  return images.map(({ id, name }) => [id, name || id]);
}

export async function networks() {
  const { networks } = await proxied("os-networks");
  return networks.map(({ id, label }) => [id, label || id]);
}

export async function freeVolumes() {
  const { volumes } = await proxied("os-volumes");
  const free = volumes.filter(({ status }) => status === "available");
  return free.map(({ id, displayName, size }) => [id, `${displayName || id} (${size} GB)`]);
}

export async function attachedVolumes(server) {
  const { volumeAttachments } = await compute(`servers/${server.id}/os-volume_attachments`);
  return volumeAttachments.map(({ volumeId, device }) => [volumeId, device ?? volumeId]);
}

export async function interfaces(server) {
  const { interfaceAttachments } = await compute(`servers/${server.id}/os-interface`);
  return interfaceAttachments.map((port) => [port.port_id, port.fixed_ips[0]?.ip_address ?? port.mac_addr]);
}

export async function hostNames() {
  const { hypervisors } = await compute("os-hypervisors?limit=200");
  return hypervisors.map((hypervisor) => hypervisor.hypervisor_hostname).sort(compare);
}

export async function zones() {
  const { availabilityZoneInfo } = await compute("os-availability-zone");
  return availabilityZoneInfo.map(({ zoneName }) => [zoneName, zoneName]);
}

export async function groups() {
  const { server_groups } = await compute("os-server-groups");
  return server_groups.map(({ id, name, policy }) => [id, `${name} (${policy})`]);
}

export async function keypairs() {
  const { keypairs } = await compute("os-keypairs");
  return keypairs.map(({ keypair }) => [keypair.name, keypair.name]);
}

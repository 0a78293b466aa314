/** The devices that ports belong to. */
import { nameOf, serverLink } from "../resources.js";

const ROUTER_INTERFACE = /^network:(router_interface|ha_router_replicated_interface)/;

export const isRouterInterface = (port) => ROUTER_INTERFACE.test(port.device_owner);
export const addressesOf = (fixedIps = []) => fixedIps.map(({ ip_address }) => ip_address);

/** The name of a resource, or its id if the user cannot see it. */
export const nameIn = (rows, id) => (rows.has(id) ? nameOf(rows.get(id)) : id);

/** {kind, name, label}. kind: "server", "balancer" or "port". label: the name, as a link if the device has a page. */
export function deviceOf(port, data) {
  const { device_owner: owner, device_id: id } = port;
  if (owner.startsWith("compute:") && id) {
    return { kind: "server", name: nameIn(data.servers, id), label: serverLink(id, data) };
  }
  if (owner !== "Octavia") return { kind: "port", name: `Port ${nameOf(port)}`, label: `Port ${nameOf(port)}` };
  const balancer = id.replace(/^lb-/, "");
  const name = `Load balancer ${data.loadbalancers.get(balancer)?.name || balancer.slice(0, 8)}`;
  return { kind: "balancer", name, label: name };
}

/** The address ranges of a network's subnets. */
export const rangesOf = (network, { subnets }) => network.subnets.map((id) => subnets.get(id)?.cidr).filter(Boolean);

/**
 * The network topology as a tree from left to right: external networks, their routers, and the networks behind these.
 *
 * A network's box holds its servers, load balancers and unattached ports, so a server appears in each of its networks.
 */
import { count } from "../format.js";
import { hostStateOf } from "../health.js";
import { showsAll } from "../projects.js";
import { byName, nameOf } from "../resources.js";
import { html, useState } from "../ui.js";
import { Status } from "../widgets.js";
import { addressesOf, deviceOf, isRouterInterface, nameIn, rangesOf } from "./devices.js";

const MOST_DEVICES = 24; // in a network, until the user asks for all

export function Topology({ data, projectName }) {
  const ports = [...data.ports.values()];
  const cloud = {
    ...data,
    ownerOf: (row) => showsAll() && row.project_id && html`<small>project ${projectName(row.project_id)}</small>`,
    interfaces: Map.groupBy(ports.filter(isRouterInterface), (port) => port.device_id),
    devices: Map.groupBy(ports.filter((port) => !port.device_owner.startsWith("network:")), (port) => port.network_id),
    floating: Map.groupBy(data.floatingips.values(), (ip) => ip.port_id),
  };
  const [networks, routers] = [data.networks, data.routers].map((rows) => [...rows.values()].sort(byName));
  const behind = Map.groupBy(routers, ({ external_gateway_info: gateway }) => (
    data.networks.has(gateway?.network_id) ? gateway.network_id : null));
  const routed = new Set(routers.flatMap(({ id }) => cloud.interfaces.get(id) ?? []).map((port) => port.network_id));
  const external = networks.filter((network) => network["router:external"]);
  const unrouted = networks.filter((network) => !network["router:external"] && !routed.has(network.id));
  const router = (row) => html`<${Router} key=${row.id} router=${row} cloud=${cloud} />`;
  const box = (network) => html`<${Network} network=${network} cloud=${cloud} />`;
  const tree = (network) => html`
    <li key=${network.id}>${box(network)}${branches(behind.get(network.id)?.map(router))}</li>`;
  const section = (title, items) => items?.length > 0 && html`<h3>${title}</h3><ul aria-label=${title}>${items}</ul>`;
  return html`
    <div class="topology stack">
      ${section("External networks", external.map(tree))}
      ${section("Routers without a gateway", behind.get(null)?.map(router))}
      ${section("Networks without a router", unrouted.map(tree))}
      ${!networks.length && !routers.length && html`<p class="empty">There are no networks.</p>`}
    </div>`;
}

const hasFailed = (server) => server && (server.status === "ERROR" || hostStateOf(server) === "down");
const branches = (items) => items?.length > 0 && html`<ul class="branches">${items}</ul>`;

function Router({ router, cloud }) {
  const interfaces = Map.groupBy(cloud.interfaces.get(router.id) ?? [], (port) => port.network_id);
  const networks = [...interfaces.keys()].map((id) => cloud.networks.get(id) ?? { id, subnets: [] }).sort(byName);
  const branch = (network) => html`
    <li key=${network.id}>
      <${Network} network=${network} cloud=${cloud}
        gateways=${interfaces.get(network.id).flatMap((port) => addressesOf(port.fixed_ips))} />
    </li>`;
  return html`
    <li>
      <div class="node router" role="group" aria-label="Router ${nameOf(router)}">
        <small>Router</small><b>${nameOf(router)}</b>${cloud.ownerOf(router)}
        ${addressesOf(router.external_gateway_info?.external_fixed_ips).map((address) => html`<code>${address}</code>`)}
      </div>
      ${branches(networks.map(branch))}
    </li>`;
}

/** gateways: the addresses that the router to the left has in this network. */
function Network({ network, gateways, cloud }) {
  const [whole, setWhole] = useState(false);
  const external = network["router:external"];
  const devices = (cloud.devices.get(network.id) ?? []).map((port) => ({ ...deviceOf(port, cloud), port }));
  const notable = ({ port }) => cloud.floating.has(port.id) || hasFailed(cloud.servers.get(port.device_id));
  const rank = (device) => (device.kind === "balancer" ? 0 : notable(device) ? 1 : 2); // only the first ones are shown
  devices.sort((a, b) => rank(a) - rank(b) || byName(a, b));
  const unused = (cloud.floating.get(null) ?? []).filter((ip) => ip.floating_network_id === network.id);
  const items = [
    ...devices.map((device) => html`<${Device} key=${device.port.id} ...${device} cloud=${cloud} />`),
    ...unused.map((ip) => html`<li key=${ip.id} class="device port">Unused floating IP${floatingIp(ip, cloud)}</li>`),
  ];
  const hidden = whole ? 0 : Math.max(0, items.length - MOST_DEVICES);
  return html`
    <div class="node network ${external ? "external" : ""}" role="group" aria-label="Network ${nameOf(network)}">
      <div class="row">
        <b>${nameOf(network)}</b>${rangesOf(network, cloud).map((range) => html`<code>${range}</code>`)}
        ${gateways && html`<small>router at ${gateways.join(", ")}</small>`}${cloud.ownerOf(network)}
      </div>
      ${items.length > 0 && html`<ul class="devices">${items.slice(0, items.length - hidden)}</ul>`}
      ${hidden > 0 && html`<button onClick=${() => setWhole(true)}>Show ${count(hidden, "more device")}</button>`}
    </div>`;
}

const floatingIp = (ip, { networks }) => html`
  <code class="floating" title="Floating IP in ${nameIn(networks, ip.floating_network_id)}">
    <span class="visually-hidden">floating IP </span>${ip.floating_ip_address}
  </code>`;

function Device({ kind, label, port, cloud }) {
  const server = kind === "server" && cloud.servers.get(port.device_id);
  const inactive = server && server.status !== "ACTIVE" && hostStateOf(server) !== "down";
  const here = nameIn(cloud.networks, port.network_id);
  const others = Object.keys(server?.addresses ?? {}).filter((name) => name !== here);
  return html`
    <li class="device ${kind} ${hasFailed(server) ? "failed" : ""}">
      <b>${label} ${inactive && html`<${Status} status=${server.status} />`}</b>
      ${addressesOf(port.fixed_ips).map((address) => html`<code>${address}</code>`)}
      ${cloud.floating.get(port.id)?.map((ip) => floatingIp(ip, cloud))}
      ${others.length > 0 && html`<small>also in ${others.join(", ")}</small>`}
    </li>`;
}

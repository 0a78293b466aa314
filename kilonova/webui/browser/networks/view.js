/** The view Networks: the topology, and lists of networks, floating IPs and security groups. */
import { loadStyle } from "../hooks.js";
import { ID, lines, NAME, ResourceTabs, STATUS } from "../resources.js";
import { html } from "../ui.js";
import { deviceOf, nameIn, rangesOf } from "./devices.js";
import { Topology } from "./topology.js";

await loadStyle(new URL("view.css", import.meta.url));

const accessOf = (network) => [network["router:external"] && "external", network.shared && "shared"].filter(Boolean);
const holderOf = ({ port_id: id }, data) => (data.ports.has(id) ? deviceOf(data.ports.get(id), data) : { label: id });

/** "TCP 22 from 0.0.0.0/0". */
function describeRule(rule, groups) {
  const { protocol, port_range_min: low, port_range_max: high, remote_group_id: group } = rule;
  const icmp = /icmp|^(1|58)$/.test(protocol); // the two numbers are its type and code
  const ports = icmp ? `type ${low}${high === null ? "" : ` code ${high}`}` : low === high ? low : `${low}–${high}`;
  const remote = (group && `group ${nameIn(groups, group)}`) || rule.remote_ip_prefix
    || (rule.remote_address_group_id ? `address group ${rule.remote_address_group_id}` : "anywhere");
  const what = `${rule.ethertype} ${protocol?.toUpperCase() ?? "all"}${low === null ? "" : ` ${ports}`}`;
  return `${what} ${rule.direction === "ingress" ? "from" : "to"} ${remote}`;
}

const rulesColumn = (title, direction) => ({
  title,
  value: (group, data) => group.security_group_rules
    .filter((rule) => rule.direction === direction).map((rule) => describeRule(rule, data.security_groups)).sort(),
  show: (rules) => (rules.length ? lines(rules) : html`<span class="muted">Nothing</span>`),
});

const PAGES = [
  { path: "topology", title: "Topology", content: Topology,
    kinds: ["networks", "subnets", "routers", "ports", "floatingips", "servers", "loadbalancers"] },
  { path: "list", title: "Networks", kinds: ["networks", "subnets"],
    columns: [
      NAME,
      STATUS,
      { title: "Subnets", value: rangesOf, show: lines },
      { title: "Access", value: (network) => accessOf(network).join(", ") || "private" },
      { title: "MTU", value: ({ mtu }) => mtu, class: "number" },
      ID,
    ] },
  { path: "floating-ips", title: "Floating IPs",
    kinds: ["floatingips", "networks", "ports", "servers", "loadbalancers"],
    columns: [
      { title: "Address", value: (ip) => ip.floating_ip_address, class: "name" },
      STATUS,
      { title: "Network", value: (ip, { networks }) => nameIn(networks, ip.floating_network_id) },
      { title: "Fixed address", value: (ip) => ip.fixed_ip_address },
      { title: "Used by", value: (ip, data) => holderOf(ip, data).name,
        show: (_, ip, data) => holderOf(ip, data).label },
      ID,
    ] },
  { path: "security-groups", title: "Security groups", kinds: ["security_groups"],
    columns: [NAME, rulesColumn("Allows in", "ingress"), rulesColumn("Allows out", "egress"), ID] },
];

export default ({ path: [path] }) => html`<${ResourceTabs} view="networks" pages=${PAGES} path=${path} />`;

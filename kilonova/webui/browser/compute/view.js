/** The view Compute: lists of flavors, key pairs, server groups and aggregates. */
import { session } from "../api.js";
import { compare, memory, number } from "../format.js";
import { ID, lines, NAME, ResourceTabs, serverLink } from "../resources.js";
import { html } from "../ui.js";

const MOST_LINES = 12; // in a cell

const gigabytes = (size) => `${number(size)} GB`;
const pairs = (values = {}) => Object.entries(values).map(([key, value]) => `${key}=${value}`).sort(compare);
const firstLines = (values) => lines([
  ...values.slice(0, MOST_LINES),
  ...(values.length > MOST_LINES ? [`and ${number(values.length - MOST_LINES)} more`] : []),
]);
const hostLink = (host) => html`<a href="#/hosts?${new URLSearchParams({ host })}">${host}</a>`;

const PAGES = [
  { path: "flavors", title: "Flavors", kinds: ["flavors"], owner: null,
    columns: [
      NAME,
      { title: "vCPUs", value: (flavor) => flavor.vcpus, class: "number" },
      { title: "Memory", value: (flavor) => flavor.ram, show: memory, class: "number" },
      { title: "Disk", value: (flavor) => flavor.disk, show: gigabytes, class: "number" },
      { title: "Ephemeral", value: (flavor) => flavor["OS-FLV-EXT-DATA:ephemeral"], show: gigabytes, class: "number" },
      { title: "Public", value: (flavor) => (flavor["os-flavor-access:is_public"] ? "yes" : "no") },
      { title: "Extra specs", value: (flavor) => pairs(flavor.extra_specs), show: firstLines },
      ID,
    ] },
  { path: "key-pairs", title: "Key pairs", kinds: ["keypairs"], owner: null,
    columns: [
      NAME,
      { title: "User", value: (pair) => pair.user },
      { title: "Type", value: (pair) => pair.type },
      { title: "Fingerprint", value: (pair) => pair.fingerprint, show: (text) => html`<code>${text}</code>` },
    ] },
  { path: "server-groups", title: "Server groups", kinds: ["server_groups", "servers"],
    columns: [
      NAME,
      { title: "Policy", value: ({ policy, rules }) => [policy, ...pairs(rules)], show: lines },
      { title: "Members",
        value: ({ members }, { servers }) => members.map((id) => servers.get(id)?.name),
        show: (_, { members }, data) => firstLines(members.map((id) => serverLink(id, data))) },
      ID,
    ] },
  { path: "aggregates", title: "Aggregates", kinds: ["aggregates"], owner: null, scoped: false, admin: true,
    columns: [
      NAME,
      { title: "Zone", value: (aggregate) => aggregate.availability_zone },
      { title: "Hosts", value: ({ hosts }) => hosts.toSorted(compare),
        show: (hosts) => firstLines(hosts.map(hostLink)) },
      { title: "Metadata", value: ({ metadata: { availability_zone: _, ...others } }) => pairs(others),
        show: firstLines },
      ID,
    ] },
];

export default ({ path: [path] }) => html`
  <${ResourceTabs} view="compute" pages=${PAGES.filter(({ admin }) => !admin || session.admin)} path=${path} />`;

/** The counters of a running guest. By default, the Compute API shows them only to administrators. */
import { compute } from "../compute.js";
import { bytes, memory, timeSpan } from "../format.js";
import { hostStateOf } from "../health.js";
import { usePoll } from "../hooks.js";
import { html, useEffect } from "../ui.js";
import { PollProblem } from "../widgets.js";

const INTERVAL = 5000;
const FORBIDDEN = "The cloud's policy does not let you read the guest's counters.";

/** The sum of a counter over devices; null if the hypervisor reports it for none. */
function sum(devices, counter) {
  const values = devices.map((device) => device[counter]).filter((value) => value != null);
  return values.length ? values.reduce((a, b) => a + b) : null;
}

/** Each returns an amount, and its format. */
const FIGURES = {
  Uptime: ({ uptime }) => [uptime, timeSpan],
  "CPU time": ({ cpu_details }) => [sum(cpu_details, "time"), (nanoseconds) => timeSpan(nanoseconds / 1e9)],
  Memory: ({ memory_details: { used, maximum } }) => [used, () => `${memory(used)} of ${memory(maximum)}`],
  "Disks, read": ({ disk_details }) => [sum(disk_details, "read_bytes"), bytes],
  "Disks, written": ({ disk_details }) => [sum(disk_details, "write_bytes"), bytes],
  "Network, received": ({ nic_details }) => [sum(nic_details, "rx_octets"), bytes],
  "Network, sent": ({ nic_details }) => [sum(nic_details, "tx_octets"), bytes],
};

/** onSimulated: called if the guest turns out to be simulated, so that its counters mean nothing. */
export function Usage({ server, onSimulated }) {
  const down = hostStateOf(server) === "down";
  const running = server["OS-EXT-STS:power_state"] === 1;
  return html`
    <section class="panel stack server-usage" aria-label="Usage">
      <h3>Usage</h3>
      ${running && !down ? html`<${Counters} id=${server.id} onSimulated=${onSimulated} />` : html`
        <p class="muted">${down ? "The host is down, so there are no figures." : "The guest is not running."}</p>`}
    </section>`;
}

function Counters({ id, onSimulated }) {
  async function load(signal, previous) {
    if (previous === FORBIDDEN) return previous;
    return compute(`servers/${id}/diagnostics`, { signal }).catch((error) => {
      if (error.status === 403) return FORBIDDEN;
      if (error.status === 409) return previous; // the guest has stopped or is moving
      throw error;
    });
  }
  const { data, error } = usePoll(load, INTERVAL);
  const simulated = data?.hypervisor === "simulated";
  useEffect(() => void (simulated && onSimulated()), [simulated]);
  if (simulated) return null;
  if (data === FORBIDDEN) return html`<p class="muted">${FORBIDDEN}</p>`;
  function figure([title, measure]) {
    const [amount, format] = measure(data);
    return amount != null && html`<dt>${title}</dt><dd class="number">${format(amount)}</dd>`;
  }
  return html`<${PollProblem} error=${error} />${data && html`<dl>${Object.entries(FIGURES).map(figure)}</dl>`}`;
}

/** Numbers and times as text. */

/** 1234.56 as "1,234.6". */
export const number = new Intl.NumberFormat("en", { maximumFractionDigits: 1 }).format;

/** "1 host", "1,000 hosts". */
export const count = (amount, noun) => `${number(amount)} ${noun}${amount === 1 ? "" : "s"}`;

/** Compares names, and the numbers in them by value: compute-4 comes before compute-10. */
export const compare = new Intl.Collator("en", { numeric: true }).compare;

/** An amount of memory in the unit that suits it. */
export function memory(megabytes) {
  if (megabytes < 1024) return `${number(megabytes)} MB`;
  return megabytes < 1024 ** 2 ? `${number(megabytes / 1024)} GB` : `${number(megabytes / 1024 ** 2)} TB`;
}

/** The same for a number of bytes. */
export function bytes(amount) {
  if (amount < 1024) return `${number(amount)} B`;
  return amount < 1024 ** 2 ? `${number(amount / 1024)} kB` : memory(amount / 1024 ** 2);
}

/** Seconds in the unit that suits them: "42 s", "1.5 h". */
export function timeSpan(seconds) {
  const [unit, size] = Object.entries({ d: 86400, h: 3600, min: 60 }).find(([, one]) => seconds >= one) ?? ["s", 1];
  return `${number(seconds / size)} ${unit}`;
}

/** The local time of day of an API's timestamp, which is UTC if it names no zone. */
export function timeOfDay(timestamp) {
  return new Date(/(Z|[+-]\d\d:\d\d)$/.test(timestamp) ? timestamp : `${timestamp}Z`).toLocaleTimeString("en-GB");
}

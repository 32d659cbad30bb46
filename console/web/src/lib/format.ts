// Numbers, sizes and times as text. An unknown value is a dash, and times are in the local zone.

export const UNKNOWN = "–";
const SIZE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];

export type Format = (value: number | null) => string;

const orUnknown =
  (format: (value: number) => string): Format =>
  (value) =>
    value === null ? UNKNOWN : format(value);
const rounded = (value: number) => Number(value.toFixed(value < 1 ? 2 : value < 100 ? 1 : 0));
const padded = (value: number, digits = 2) => String(value).padStart(digits, "0");
const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

export const count = orUnknown(whole.format);
export const shortCount = orUnknown(short.format);
export const percent = orUnknown((share) => `${Math.round(share * 100)}%`);
export const plural = (value: number, one: string, many = `${one}s`) =>
  `${count(value)} ${value === 1 ? one : many}`;

export const bytes = orUnknown((value) => {
  let unit = 0;
  for (; value >= 1024 && unit < SIZE_UNITS.length - 1; unit++) value /= 1024;
  return `${unit === 0 ? Math.round(value) : rounded(value)} ${SIZE_UNITS[unit]}`;
});
export const byteRate = orUnknown((value) => `${bytes(value)}/s`);
export const recordRate = orUnknown((value) => `${value < 10 ? rounded(value) : count(value)}/s`);

export const duration = orUnknown((ms) => {
  if (ms < 1000) return `${rounded(ms)} ms`;
  if (ms < 120_000) return `${rounded(ms / 1000)} s`;
  if (ms < 7_200_000) return `${rounded(ms / 60_000)} min`;
  if (ms < 172_800_000) return `${rounded(ms / 3_600_000)} h`;
  return `${rounded(ms / 86_400_000)} days`;
});
export const seconds = orUnknown((value) => (value === 0 ? "0 s" : duration(value * 1000)));

export const ago = orUnknown((timeMs) => {
  const minutes = Math.floor((Date.now() - timeMs) / 60_000);
  return minutes < 1 ? "just now" : `${minutes < 2 ? "1 min" : duration(minutes * 60_000)} ago`;
});

export function clock(timeMs: number): string {
  const date = new Date(timeMs);
  return [date.getHours(), date.getMinutes(), date.getSeconds()].map((n) => padded(n)).join(":");
}

/** Clients choose the times of records, so a number that is no date is shown as it is. */
export function timestamp(timeMs: number): string {
  const date = new Date(timeMs);
  if (timeMs < 0 || Number.isNaN(date.getTime())) return String(timeMs);
  const day = `${date.getFullYear()}-${padded(date.getMonth() + 1)}-${padded(date.getDate())}`;
  return `${day} ${clock(timeMs)}.${padded(date.getMilliseconds(), 3)}`;
}

/** The value for an input of the type `datetime-local`. */
export const timeInput = (timeMs: number) => timestamp(timeMs).slice(0, 19).replace(" ", "T");

/** For example "0–3, 7". */
export function ranges(numbers: number[]): string {
  const runs: [number, number][] = [];
  for (const number of [...numbers].sort((a, b) => a - b)) {
    const last = runs.at(-1);
    if (last?.[1] === number - 1) last[1] = number;
    else runs.push([number, number]);
  }
  return runs.map(([first, last]) => (first === last ? first : `${first}–${last}`)).join(", ");
}

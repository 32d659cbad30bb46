// The address of the current view. The path names the page, and the query string holds its state.
import { Store, useStore } from "./store";

export type Query = Record<string, string | number | boolean | undefined>;

/** What a proxy puts before every path. This script is BASE/console/assets/app.js. */
export const BASE = new URL("../..", import.meta.url).pathname.slice(0, -1);
export const HOME = `${BASE}/`;

const current = new Store(new URL(location.href));
addEventListener("popstate", () => current.set(new URL(location.href)));

export const useAddress = () => useStore(current);
export const useQuery = () => useAddress().searchParams;

export function navigate(to: string, { replace = false } = {}) {
  const next = new URL(to, location.href);
  if (replace || next.href === location.href) history.replaceState(null, "", next);
  else history.pushState(null, "", next);
  current.set(next);
}

/** Changes some parameters, and removes those that are empty or undefined. */
export function setQuery(changes: Query, options?: { replace: boolean }) {
  navigate(withQuery(changes), options);
}

export function withQuery(changes: Query): string {
  const all = Object.entries({ ...Object.fromEntries(current.value.searchParams), ...changes });
  return (
    location.pathname + queryString(Object.fromEntries(all.filter(([, value]) => value !== "")))
  );
}

export function queryString(query: Query = {}): string {
  const pairs = Object.entries(query).flatMap(([name, value]) =>
    value === undefined ? [] : `${name}=${encodeURIComponent(value)}`,
  );
  return pairs.length > 0 ? `?${pairs.join("&")}` : "";
}

/** A parameter that must be one of `choices`. The first one is the default. */
export function oneOf<const T extends string>(
  value: string | null,
  choices: readonly [T, ...T[]],
): T {
  return choices.find((choice) => choice === value) ?? choices[0];
}

export const pathTo = (...names: string[]) => `${BASE}/console/${names.map(encodeName).join("/")}`;

/** The inverse of `pathTo`. Null if the path is not encoded correctly. */
export function namesOf(path: string): string[] | null {
  // A node also serves its pages without the prefix.
  const hasBase = `${path}/`.startsWith(`${BASE}/console/`) || path === BASE || path === HOME;
  try {
    return path
      .slice(hasBase ? BASE.length : 0)
      .split("/")
      .slice(2)
      .filter(Boolean)
      .map((name) => decodeURIComponent(name.replace(/^=(?=\.{0,2}$)/, "")));
  } catch {
    return null;
  }
}

/** No path can hold an empty name, one dot or two dots, so these get a leading `=`. */
export function encodeName(name: string): string {
  return /^\.{0,2}$/.test(name) ? `=${name}` : encodeURIComponent(name);
}

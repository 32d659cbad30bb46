// Light or dark: as the system says, unless the other one was chosen in this browser.
import { Store } from "./store";

const KEY = "chronik.theme";
const prefersDark = matchMedia("(prefers-color-scheme: dark)");
const ofSystem = () => (prefersDark.matches ? "dark" : "light");

export const theme = new Store("light");

export function toggleTheme() {
  const next = theme.value === "dark" ? "light" : "dark";
  apply(next);
  if (next === ofSystem()) storage()?.removeItem(KEY);
  else storage()?.setItem(KEY, next);
}

function apply(name = storage()?.getItem(KEY) ?? ofSystem()) {
  document.documentElement.dataset.theme = name;
  theme.set(name);
}

/** A browser that blocks the data of sites throws at the first access. */
function storage() {
  try {
    return localStorage;
  } catch {
    return null;
  }
}

prefersDark.addEventListener("change", () => apply());
apply();

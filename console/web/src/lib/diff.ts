// Compares two texts by the longest common subsequence of their lines, and folds unchanged lines.

export interface Line {
  change: "same" | "added" | "removed";
  text: string;
}

/** Consecutive lines that are shown or folded together. */
export interface Section {
  isFolded: boolean;
  lines: Line[];
}

/** Unchanged lines that stay visible on each side of a change. */
const CONTEXT_LINES = 3;
const FOLDED_LINES_MIN = 4;
/** If the table for the changed part would be larger, that part counts as replaced. */
const CELLS_MAX = 4_000_000;

export function diffLines(before: string, after: string): Line[] {
  const [old, now] = [before.split("\n"), after.split("\n")];
  const shorter = Math.min(old.length, now.length);
  let [head, tail] = [0, 0];
  while (head < shorter && old[head] === now[head]) head++;
  while (head + tail < shorter && old.at(-1 - tail) === now.at(-1 - tail)) tail++;
  const same = (text: string): Line => ({ change: "same", text });
  return [
    ...old.slice(0, head).map(same),
    ...changes(old.slice(head, old.length - tail), now.slice(head, now.length - tail)),
    ...old.slice(old.length - tail).map(same),
  ];
}

export function foldUnchanged(all: Line[]): Section[] {
  const sections: Section[] = [];
  all.forEach((line, at) => {
    const nearby = all.slice(Math.max(0, at - CONTEXT_LINES), at + CONTEXT_LINES + 1);
    const isFolded = nearby.every(({ change }) => change === "same");
    const last = sections.at(-1);
    if (last?.isFolded === isFolded) last.lines.push(line);
    else sections.push({ isFolded, lines: [line] });
  });
  for (const section of sections) section.isFolded &&= section.lines.length >= FOLDED_LINES_MIN;
  return sections;
}

function* changes(old: string[], now: string[]): Generator<Line> {
  const width = now.length + 1;
  const fits = (old.length + 1) * width <= CELLS_MAX;
  const table = new Uint16Array(fits ? (old.length + 1) * width : 0);
  /** How many lines the two have in common from these on. */
  const common = (i: number, j: number) => table[i * width + j] ?? 0;
  for (let i = old.length - 1; fits && i >= 0; i--)
    for (let j = now.length - 1; j >= 0; j--)
      table[i * width + j] =
        old[i] === now[j] ? common(i + 1, j + 1) + 1 : Math.max(common(i + 1, j), common(i, j + 1));
  for (let [i, j] = [0, 0]; i < old.length || j < now.length;) {
    if (old[i] === now[j]) {
      yield { change: "same", text: old[i++] ?? "" };
      j++;
    } else if (j === now.length || (i < old.length && common(i + 1, j) >= common(i, j + 1)))
      yield { change: "removed", text: old[i++] ?? "" };
    else yield { change: "added", text: now[j++] ?? "" };
  }
}

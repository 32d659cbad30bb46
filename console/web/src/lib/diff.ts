// Compares two texts line by line, by their longest common subsequence.

export interface Line {
  change: "same" | "added" | "removed";
  text: string;
}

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

// Reads what people type into forms. A mistake throws an error that says what to change.

export const optionalNumber = (text: string) => (text.trim() === "" ? undefined : Number(text));

/** One NAME=VALUE on each line. */
export function pairs(text: string): [string, string][] {
  return text
    .split("\n")
    .filter((line) => line.trim() !== "")
    .map((line) => {
      const at = line.indexOf("=");
      if (at < 1) throw new Error(`Write the line “${line}” as NAME=VALUE.`);
      return [line.slice(0, at).trim(), line.slice(at + 1)];
    });
}

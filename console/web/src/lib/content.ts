// Turns what clients wrote into text that is safe to read: visible characters, JSON and hex.

/** Characters that have no shape, or that change the direction of their neighbours. */
export const INVISIBLE = /([\p{Cc}\p{Cf}\p{Zl}\p{Zp}])/gu;
export const INVISIBLE_IN_BLOCK = new RegExp(`(?![\\n\\t])${INVISIBLE.source}`, "gu");

const ESCAPES: Record<string, string> = { "\n": "\\n", "\r": "\\r", "\t": "\\t" };
const JSON_TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g;
/** Without a limit, the indentation of deeply nested input would grow with its square. */
const INDENT_LEVELS_MAX = 24;

export function visible(text: string, pattern = INVISIBLE): string {
  return text.replace(
    pattern,
    (character) =>
      ESCAPES[character] ?? `<U+${hex(character.codePointAt(0) ?? 0, 4).toUpperCase()}>`,
  );
}

/**
 * Indents JSON, or returns null for other text. Only white space changes: parsing and printing
 * would round big numbers, drop repeated keys, and reorder numeric ones.
 */
export function prettyJson(text: string): string | null {
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  const line = (level: number) => "\n" + "  ".repeat(Math.min(level, INDENT_LEVELS_MAX));
  let level = 0;
  let result = "";
  for (const [token] of text.matchAll(JSON_TOKEN)) {
    if (token === "{" || token === "[") result += token + line(++level);
    else if (token === "}" || token === "]") result += line(--level) + token;
    else if (token === ",") result += token + line(level);
    else result += token === ":" ? ": " : token;
  }
  return result;
}

export function bytesOf({ encoding, data }: { encoding: "text" | "base64"; data: string }) {
  if (encoding === "text") return new TextEncoder().encode(data);
  return Uint8Array.from(atob(data), (character) => character.charCodeAt(0));
}

export const hexPairs = (bytes: Uint8Array) => Array.from(bytes, (byte) => hex(byte, 2)).join(" ");

export function hexDump(bytes: Uint8Array): string {
  const lines = [];
  for (let start = 0; start < bytes.length; start += 16) {
    const row = bytes.subarray(start, start + 16);
    const letters = String.fromCharCode(...row).replace(/[^ -~]/g, ".");
    lines.push(`${hex(start, 8)}  ${hexPairs(row).padEnd(47)}  ${letters}`);
  }
  return lines.join("\n");
}

const hex = (value: number, digits: number) => value.toString(16).padStart(digits, "0");

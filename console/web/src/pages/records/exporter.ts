// Reads whole records for an export, and cuts them into files with one record on each line.
// The rows of a list hold only the start of each field, so they are read again too.
import { request } from "../../api/client";
import type { TopicRecord } from "../../api/types";
import { count, plural } from "../../lib/format";
import { Store } from "../../lib/store";
import { cursorOf, filterOf, offsetsOf, type RecordQuery } from "./query";

/** The limits of one request that writes records, so that a file can be imported as it is. */
export const FILE_RECORDS_MAX = 1000;
export const FILE_BYTES_MAX = 4 * 1024 * 1024;

export interface Exporting {
  state: "running" | "has-more" | "complete" | "failed";
  files: number;
  records: number;
  scannedRecords: number;
  notes: string[];
  error?: string;
}

export class Exporter extends Store<Exporting> {
  private readonly run = new AbortController();
  private readonly records: AsyncGenerator<TopicRecord, void>;
  /** The line that did not fit into the last file. */
  private held: Uint8Array<ArrayBuffer> | undefined;

  /** Without `rows`, it exports all that the query matches. */
  constructor(
    private readonly topic: string,
    private readonly query: RecordQuery,
    rows?: TopicRecord[],
  ) {
    super({ state: "running", files: 0, records: 0, scannedRecords: 0, notes: [] });
    this.records = rows ? this.readRows(rows) : this.readAll();
  }

  stop() {
    this.run.abort();
  }

  /** Null if there is no record, or after a failure. */
  async nextFile(): Promise<Blob | null> {
    this.update({ state: "running" });
    const lines = [];
    try {
      for (let size = 0; (this.held ??= await this.nextLine()); this.held = undefined) {
        size += this.held.length;
        if (lines.length === FILE_RECORDS_MAX || (lines.length > 0 && size > FILE_BYTES_MAX)) break;
        lines.push(this.held);
      }
    } catch (error) {
      this.update({ state: "failed", error: (error as Error).message });
      return null;
    }
    this.update({
      state: this.held ? "has-more" : "complete",
      files: this.value.files + Math.sign(lines.length),
      records: this.value.records + lines.length,
    });
    return lines.length > 0 ? new Blob(lines) : null;
  }

  private async nextLine() {
    const { value: record } = await this.records.next();
    if (!record) return undefined;
    // A browser rounds such a number.
    if (!Number.isSafeInteger(record.timestamp_ms))
      throw new Error(
        `The timestamp at offset ${count(record.offset)} of partition ${record.partition} is too large. Use chronik-server consume --output json.`,
      );
    // An import reads only the bytes.
    const line = JSON.stringify({ ...record, key_decoded: undefined, value_decoded: undefined });
    return new TextEncoder().encode(`${line}\n`);
  }

  private async *readAll() {
    const { from } = this.query;
    let query: RecordQuery = { ...this.query, from: from === "newest" ? "oldest" : from };
    for (;;) {
      const { records, cursor, remaining } = await this.read(query, FILE_RECORDS_MAX);
      yield* records;
      if (remaining === 0) return;
      query = { cursor, ...filterOf(this.query) };
    }
  }

  private async *readRows(rows: TopicRecord[]) {
    // The topic may have been created again, with other records at these offsets.
    const placeOf = (it: TopicRecord) => `${it.partition}:${it.offset}:${it.timestamp_ms}`;
    const missing = new Set(rows.map(placeOf));
    while (rows.length > 0) {
      // Each partition continues at its first row that is left.
      const cursor = cursorOf(new Map([...rows].reverse().map((it) => [it.partition, it.offset])));
      const answer = await this.read({ cursor, ...filterOf(this.query) }, rows.length);
      yield* answer.records.filter((record) => missing.delete(placeOf(record)));
      const reached = offsetsOf(answer.cursor);
      if (answer.remaining === 0) break;
      rows = rows.filter(({ partition, offset }) => offset >= (reached.get(partition) ?? 0));
    }
    if (missing.size > 0)
      this.note([`The export lacks ${plural(missing.size, "record")} that can no longer be read.`]);
  }

  private async read(from: RecordQuery, limit: number) {
    const input = { name: this.topic, query: { ...from, limit } };
    const answer = await request("get", "/topics/{name}/records", input, this.run.signal);
    this.update({ scannedRecords: this.value.scannedRecords + answer.scanned_records });
    this.note(answer.notes);
    if (answer.remaining > 0 && from.cursor && !hasMoved(from.cursor, answer.cursor))
      throw new Error("The rest cannot be read now.");
    return answer;
  }

  private note(notes: string[]) {
    this.update({ notes: [...new Set([...this.value.notes, ...notes])].slice(-5) });
  }

  private update(changes: Partial<Exporting>) {
    this.set({ ...this.value, ...changes });
  }
}

/** The server adds the topic's pair to a cursor that lacks it. */
function hasMoved(sent: string, received: string) {
  const before = offsetsOf(sent);
  return [...offsetsOf(received)].some(([it, offset]) => it >= 0 && before.get(it) !== offset);
}

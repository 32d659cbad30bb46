// Reads, searches or follows a topic by repeating a request with the cursor of its answer.
// Each run is bounded and can be stopped, and the next run continues at the cursor.
import { request, type ApiError } from "../../api/client";
import type { Records, TopicRecord } from "../../api/types";
import { Store } from "../../lib/store";
import { sleep, tabVisible } from "../../lib/wait";
import type { RecordQuery } from "./query";

export const ROWS_MAX = 500;
export const RUN_BYTES_MAX = 256 * 1024 * 1024;
const RUN_RECORDS_MAX = 50;
const FIELD_BYTES_MAX = 256;
const TAIL_WAIT_MS = 2000;
const TAIL_PAUSE_MS = 500;
const RETRY_PAUSE_MS = 2000;

export interface Reading {
  /** All but `running` say why the run has ended. */
  state: "running" | "stopped" | "failed" | "at-end" | "blocked" | "record-limit" | "byte-limit";
  /** The last records that were found, oldest first. */
  rows: TopicRecord[];
  found: number;
  scannedRecords: number;
  scannedBytes: number;
  remaining: number;
  notes: string[];
  cursor?: string;
  error?: string;
}

const UNREAD: Reading = {
  state: "running",
  rows: [],
  found: 0,
  scannedRecords: 0,
  scannedBytes: 0,
  remaining: 0,
  notes: [],
};

export class Reader extends Store<Reading> {
  readonly isTail: boolean;
  private run = new AbortController();

  constructor(
    private readonly topic: string,
    readonly query: RecordQuery,
  ) {
    super(UNREAD);
    this.isTail = query.from === "end";
  }

  async start() {
    this.run.abort();
    this.run = new AbortController();
    const { signal } = this.run;
    // The server refuses a cursor that lacks the end of a partition.
    if (this.value.cursor?.includes(":-1")) this.set(UNREAD);
    const first = this.value;
    this.update({ state: "running", error: undefined });
    while (!signal.aborted && this.value.state === "running") {
      try {
        const answer = await this.read(RUN_RECORDS_MAX - (this.value.found - first.found), signal);
        if (signal.aborted) return;
        this.accept(answer, first);
        if (this.isTail) await sleep(TAIL_PAUSE_MS, signal);
      } catch (thrown) {
        if (signal.aborted) return;
        const { message, isTemporary } = thrown as ApiError;
        this.update({ error: message, state: isTemporary ? "running" : "failed" });
        await sleep(RETRY_PAUSE_MS, signal);
      }
      await tabVisible(signal);
    }
  }

  stop() {
    this.run.abort();
    this.update({ state: "stopped", error: undefined });
  }

  private read(wanted: number, signal: AbortSignal) {
    const { cursor } = this.value;
    const { search, search_in, isolation } = this.query;
    const query = {
      ...(cursor ? { cursor, search, search_in, isolation } : this.query),
      limit: this.isTail ? ROWS_MAX : wanted,
      wait_ms: this.isTail && cursor ? TAIL_WAIT_MS : undefined,
      max_field_bytes: FIELD_BYTES_MAX,
    };
    return request("get", "/topics/{name}/records", { name: this.topic, query }, signal);
  }

  /** `first` is the state with which this run began. */
  private accept(answer: Records, first: Reading) {
    const { records, cursor, remaining } = answer;
    const old = this.value;
    const found = old.found + records.length;
    const scannedBytes = old.scannedBytes + answer.scanned_bytes;
    let state: Reading["state"] =
      scannedBytes - first.scannedBytes < RUN_BYTES_MAX ? "running" : "byte-limit";
    if (!this.isTail) {
      if (remaining === 0 || (this.query.from === "newest" && !old.cursor)) state = "at-end";
      else if (found - first.found >= RUN_RECORDS_MAX) state = "record-limit";
      else if (cursor === old.cursor) state = "blocked";
    }
    this.set({
      state,
      cursor,
      remaining,
      found,
      scannedBytes,
      scannedRecords: old.scannedRecords + answer.scanned_records,
      rows: [...old.rows, ...records].slice(-ROWS_MAX),
      // A note may say that records were skipped, which stays true after the next answer.
      notes: [...new Set([...old.notes, ...answer.notes])].slice(-5),
    });
  }

  private update(changes: Partial<Reading>) {
    this.set({ ...this.value, ...changes });
  }
}

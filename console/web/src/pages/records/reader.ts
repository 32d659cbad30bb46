// Reads, searches or follows a topic by repeating a request with the cursor of its answer.
// Each run is bounded and can be stopped, and the next run continues at either end of the rows.
import { request, type ApiError } from "../../api/client";
import type { Records, TopicRecord } from "../../api/types";
import { Store } from "../../lib/store";
import { sleep, tabVisible } from "../../lib/wait";
import { cursorOf, filterOf, offsetsOf, topicOf, type RecordQuery } from "./query";

export const ROWS_MAX = 500;
export const RUN_BYTES_MAX = 256 * 1024 * 1024;
const RUN_RECORDS_MAX = 50;
const FIELD_BYTES_MAX = 256;
const TAIL_WAIT_MS = 2000;
const TAIL_PAUSE_MS = 500;
/** A tail that is further behind skips ahead. A search passes many more records in a request. */
const TAIL_LAG_MAX = 2000;
const SEARCH_TAIL_LAG_MAX = 100_000;
const RETRY_PAUSE_MS = 2000;

type Direction = "older" | "newer";

export interface Reading {
  /** All but `running` say why the run has ended. */
  state: "running" | "stopped" | "failed" | "at-end" | "blocked" | "record-limit" | "byte-limit";
  /** Of the last run. */
  direction: Direction;
  /** The records or matches between `before` and `cursor`, oldest first. */
  rows: TopicRecord[];
  found: number;
  scannedRecords: number;
  scannedBytes: number;
  /** The offsets that are left in each direction. */
  remaining: Record<Direction, number>;
  skipped: number;
  notes: string[];
  before?: string;
  cursor?: string;
  error?: string;
}

const UNREAD: Omit<Reading, "direction"> = {
  state: "running",
  rows: [],
  found: 0,
  scannedRecords: 0,
  scannedBytes: 0,
  remaining: { older: 0, newer: 0 },
  skipped: 0,
  notes: [],
};

export class Reader extends Store<Reading> {
  readonly isTail: boolean;
  private run = new AbortController();

  constructor(
    readonly topic: string,
    readonly query: RecordQuery,
  ) {
    super(unread(query));
    this.isTail = query.from === "end";
  }

  async start(direction = this.value.direction) {
    this.run.abort();
    this.run = new AbortController();
    const { signal } = this.run;
    // The server refuses a cursor that lacks the end of a partition.
    if (direction === "newer" && this.value.cursor?.includes(":-1")) this.set(unread(this.query));
    else this.update({ direction });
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
    const { direction, before, cursor } = this.value;
    const place = direction === "older" ? { before } : { cursor };
    const tail = {
      limit: ROWS_MAX,
      wait_ms: TAIL_WAIT_MS,
      max_lag: this.query.search ? SEARCH_TAIL_LAG_MAX : TAIL_LAG_MAX,
    };
    const query = {
      ...(cursor ? { ...place, ...filterOf(this.query) } : this.query),
      ...(this.isTail && cursor ? tail : { limit: wanted }),
      max_field_bytes: FIELD_BYTES_MAX,
    };
    return request("get", "/topics/{name}/records", { name: this.topic, query }, signal);
  }

  /** `first` is the state with which this run began. */
  private accept(answer: Records, first: Reading) {
    const old = withoutFormerTopic(this.value, answer);
    const isOlder = old.direction === "older";
    const [movesBefore, movesCursor] = [isOlder || !old.cursor, !isOlder || !old.cursor];
    const next: Reading = {
      direction: old.direction,
      state: "running",
      before: movesBefore ? answer.before : old.before,
      cursor: movesCursor ? answer.cursor : old.cursor,
      remaining: {
        older: movesBefore ? answer.remaining_before : old.remaining.older,
        newer: movesCursor ? answer.remaining : old.remaining.newer,
      },
      found: old.found + answer.records.length,
      skipped: old.skipped + answer.skipped,
      scannedBytes: old.scannedBytes + answer.scanned_bytes,
      scannedRecords: old.scannedRecords + answer.scanned_records,
      rows: isOlder ? [...answer.records, ...old.rows] : [...old.rows, ...answer.records],
      // A note may say that records were skipped, which stays true after the next answer.
      notes: [...new Set([...old.notes, ...answer.notes])].slice(-5),
    };
    if (next.scannedBytes - first.scannedBytes >= RUN_BYTES_MAX) next.state = "byte-limit";
    if (!this.isTail) {
      if (!next.remaining[old.direction]) next.state = "at-end";
      else if (next.found - first.found >= RUN_RECORDS_MAX) next.state = "record-limit";
      else if (next.cursor === old.cursor && next.before === old.before) next.state = "blocked";
    }
    this.set(trimmed(next));
  }

  private update(changes: Partial<Reading>) {
    this.set({ ...this.value, ...changes });
  }
}

function unread({ from }: RecordQuery): Reading {
  return { ...UNREAD, direction: from === "newest" ? "older" : "newer" };
}

/** The rows of a deleted topic have the same offsets as those of its successor. */
function withoutFormerTopic(reading: Reading, answer: Records): Reading {
  const topic = reading.cursor && topicOf(reading.cursor);
  if (!topic || topic === topicOf(answer.cursor)) return reading;
  return { ...reading, rows: [], cursor: undefined };
}

/** Drops excess rows at the end that is not being read, so that a run the other way finds them again. */
function trimmed(reading: Reading): Reading {
  const { rows, direction, before, cursor, remaining } = reading;
  const excess = rows.length - ROWS_MAX;
  if (excess <= 0) return reading;
  const moved = (from: string | undefined, dropped: TopicRecord[], step: number) => {
    const offsets = from ? offsetsOf(from) : new Map();
    for (const { partition, offset } of dropped) offsets.set(partition, offset + step);
    return cursorOf(offsets);
  };
  return direction === "older"
    ? {
        ...reading,
        rows: rows.slice(0, ROWS_MAX),
        cursor: moved(cursor, rows.slice(ROWS_MAX).reverse(), 0),
        remaining: { ...remaining, newer: remaining.newer + excess },
      }
    : {
        ...reading,
        rows: rows.slice(excess),
        before: moved(before, rows.slice(0, excess), 1),
        remaining: { ...remaining, older: remaining.older + excess },
      };
}

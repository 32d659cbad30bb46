// Which records the address asks for. Its parameters have the names that the API uses.
import type { operations } from "../../api/types";
import { oneOf } from "../../lib/address";

export type RecordQuery = NonNullable<operations["records"]["parameters"]["query"]>;

/** One request reads at most so many partitions. */
export const PARTITIONS_MAX = 500;

const PLACES = ["all", "both", "key", "value", "headers", "exact_key", "exact_key_hex"] as const;

export function recordQuery(address: URLSearchParams, partitions: number): RecordQuery {
  const search = address.get("search") || undefined;
  const start = address.get("from") ?? (search ? "oldest" : null);
  const from = oneOf(start, ["newest", "oldest", "end", "offset", "time", "group"]);
  const time = (from === "time" && address.get("time")) || undefined;
  const firstRange = partitions > PARTITIONS_MAX ? `0-${PARTITIONS_MAX - 1}` : undefined;
  return {
    from,
    offset: from === "offset" ? Number(address.get("offset")) : undefined,
    time,
    time_ms: from === "time" && !time ? Number(address.get("time_ms")) : undefined,
    group: from === "group" ? (address.get("group") ?? "") : undefined,
    partitions: address.get("partitions") || firstRange,
    search,
    search_in: search ? oneOf(address.get("search_in"), PLACES) : undefined,
    isolation: oneOf(address.get("isolation"), ["read_committed", "read_uncommitted"]),
  };
}

/** The parameters that every request with a cursor repeats. */
export const filterOf = ({ search, search_in, isolation }: RecordQuery) => ({
  search,
  search_in,
  isolation,
});

/** The offset of each partition. The pair with a negative partition stands for the topic. */
export type Offsets = Map<number, number>;

export const offsetsOf = (cursor: string): Offsets =>
  new Map(cursor.split(",").map((pair) => pair.split(":").map(Number) as [number, number]));

export const cursorOf = (offsets: Offsets) => [...offsets].map((pair) => pair.join(":")).join(",");

/** It changes when the topic is created again. */
export const topicOf = (cursor: string) => [...offsetsOf(cursor)].find(([it]) => it < 0)?.[1];

// Which records the address asks for. Its parameters have the names that the API uses.
import type { operations } from "../../api/types";
import { oneOf } from "../../lib/address";

export type RecordQuery = NonNullable<operations["records"]["parameters"]["query"]>;

/** One request reads at most so many partitions. */
export const PARTITIONS_MAX = 500;

export function recordQuery(address: URLSearchParams, partitions: number): RecordQuery {
  const search = address.get("search") || undefined;
  const from = oneOf(address.get("from"), ["newest", "oldest", "end", "offset", "time", "group"]);
  const firstRange = partitions > PARTITIONS_MAX ? `0-${PARTITIONS_MAX - 1}` : undefined;
  return {
    from: search && from === "newest" ? "oldest" : from,
    offset: from === "offset" ? Number(address.get("offset")) : undefined,
    time_ms: from === "time" ? Number(address.get("time_ms")) : undefined,
    group: from === "group" ? (address.get("group") ?? "") : undefined,
    partitions: address.get("partitions") || firstRange,
    search,
    search_in: search ? oneOf(address.get("search_in"), ["both", "key", "value"]) : undefined,
    isolation: oneOf(address.get("isolation"), ["read_committed", "read_uncommitted"]),
  };
}

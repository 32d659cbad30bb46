// The form that chooses records. Submitting it writes the choice into the address.
import { useLayoutEffect } from "preact/hooks";
import { setQuery } from "../../lib/address";
import { count, timeInput } from "../../lib/format";
import { Input, Select, useFields } from "../../ui/form";
import { PARTITIONS_MAX, type RecordQuery } from "./query";

const STARTS = {
  newest: "Newest",
  oldest: "Oldest",
  offset: "An offset",
  time: "A time",
  ago: "Some time ago",
  group: "A group's offsets",
  end: "Now (live tail)",
};
const PLACES = {
  all: "Everything",
  both: "Key and value",
  key: "Key",
  exact_key: "Exact key",
  exact_key_hex: "Exact key, in hex",
  value: "Value",
  headers: "Headers",
};
const ISOLATIONS = { read_committed: "Committed", read_uncommitted: "Uncommitted" };

interface Props {
  query: RecordQuery;
  partitions: number;
  onSubmit: () => void;
}

export function QueryForm({ query, partitions, onSubmit }: Props) {
  const [values, field, setValues] = useFields(fieldsOf(query));
  useLayoutEffect(() => setValues(fieldsOf(query)), [query]);
  function submit(event: Event, from = values.from) {
    event.preventDefault();
    setQuery({
      from: from === "ago" ? "time" : from,
      time: from === "ago" ? values.ago : undefined,
      offset: from === "offset" ? values.offset : undefined,
      time_ms: from === "time" ? new Date(values.time).getTime() : undefined,
      group: from === "group" ? values.group : undefined,
      partitions: values.partitions.trim(),
      search: values.search,
      search_in: values.search && values.searchIn,
      isolation: values.isolation === "read_committed" ? undefined : values.isolation,
    });
    onSubmit();
  }
  const needsRange = partitions > PARTITIONS_MAX;
  return (
    <form class="record-query" onSubmit={submit}>
      <Input
        label="Search for"
        type="search"
        placeholder={values.searchIn.startsWith("exact") ? "The whole key" : "Any text"}
        {...field("search")}
      />
      <Select label="Search in" options={PLACES} {...field("searchIn")} />
      <Select label="From" options={STARTS} {...field("from")} />
      {values.from === "offset" && (
        <Input label="Offset" type="number" min={0} required {...field("offset")} />
      )}
      {values.from === "time" && (
        <Input label="Local time" type="datetime-local" step={1} required {...field("time")} />
      )}
      {values.from === "ago" && (
        <Input label="How long ago" placeholder="15m, 2h or 7d" required {...field("ago")} />
      )}
      {values.from === "group" && <Input label="Group" required {...field("group")} />}
      <Input
        label="Partitions"
        placeholder={needsRange ? "0-499" : "All, or 3, or 0-5"}
        pattern="\d+(-\d+)?"
        required={needsRange}
        {...field("partitions")}
      />
      <Select label="Isolation" options={ISOLATIONS} {...field("isolation")} />
      <div class="inline">
        <button class="primary">{values.search ? "Search" : "Show"}</button>
        <button type="button" onClick={(event) => submit(event, "end")}>
          Live tail
        </button>
      </div>
      {needsRange && (
        <small>
          This topic has {count(partitions)} partitions. Choose a range of at most {PARTITIONS_MAX}.
        </small>
      )}
    </form>
  );
}

function fieldsOf(query: RecordQuery) {
  return {
    from: (query.time ? "ago" : (query.from ?? "newest")) as keyof typeof STARTS,
    ago: query.time ?? "",
    offset: String(query.offset ?? 0),
    time: timeInput(query.time_ms ?? Date.now() - 3_600_000),
    group: query.group ?? "",
    partitions: query.partitions ?? "",
    search: query.search ?? "",
    searchIn: query.search_in ?? "all",
    isolation: query.isolation ?? "read_committed",
  };
}

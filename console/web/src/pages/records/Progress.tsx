// How far a reader has come and why it has paused, with the buttons that stop or continue it.
import { bytes, count, percent, plural } from "../../lib/format";
import { useStore } from "../../lib/store";
import { Meter } from "../../ui/marks";
import { ROWS_MAX, RUN_BYTES_MAX, type Reader } from "./reader";

const ENDINGS = {
  stopped: "Stopped",
  failed: "Failed",
  "at-end": "Read to the end",
  blocked: "The rest cannot be read now",
  "record-limit": "There is more",
  "byte-limit": `Paused after ${bytes(RUN_BYTES_MAX)}`,
};

export function Progress({ reader }: { reader: Reader }) {
  const reading = useStore(reader);
  const { state, direction, cursor, rows, found, skipped, scannedRecords, scannedBytes } = reading;
  const remaining = reading.remaining[direction];
  const { search, from } = reader.query;
  const isRunning = state === "running";
  const activity = reader.isTail && cursor ? "Live" : search ? "Searching" : "Reading";
  const isOlder = direction === "older";
  const facts = [
    search
      ? `${plural(found, "match", "matches")} in ${plural(scannedRecords, "record")} (${bytes(scannedBytes)})`
      : plural(found, "record"),
    remaining > 0 &&
      `up to ${count(remaining)} ${reader.isTail ? "behind" : isOlder ? "older" : "to go"}`,
    skipped > 0 && `up to ${count(skipped)} skipped`,
    found > rows.length && `the ${isOlder ? "oldest" : "last"} ${ROWS_MAX} are shown`,
  ];
  const share = scannedRecords / (scannedRecords + remaining);
  const hasPage = state === "at-end" || (isOlder && state === "record-limit");
  const ending = from === "newest" ? "Newest first" : isOlder && "Read backwards";
  return (
    <div class="progress">
      {isRunning && <span class="spinner" />}
      <strong role="status">{isRunning ? activity : (hasPage && ending) || ENDINGS[state]}</strong>
      <span class="muted">{facts.filter(Boolean).join(" · ")}</span>
      {search && !reader.isTail && remaining > 0 && (
        <Meter value={share} max={1}>
          {percent(share)}
        </Meter>
      )}
      <div class="inline">
        {!isRunning && !reader.isTail && reading.remaining.older > 0 && (hasPage || !isOlder) && (
          <button onClick={() => reader.start("older")}>Load older</button>
        )}
        <button
          key="run"
          onClick={() => (isRunning ? reader.stop() : reader.start(hasPage ? "newer" : direction))}
        >
          {isRunning ? "Stop" : hasPage ? "Load newer" : "Continue"}
        </button>
      </div>
    </div>
  );
}

// How far a reader has come and why it has paused, with the button that stops or continues it.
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
  const { state, cursor, found, scannedRecords, scannedBytes, remaining } = useStore(reader);
  const { search, from } = reader.query;
  const isRunning = state === "running";
  const activity = reader.isTail && cursor ? "Live" : search ? "Searching" : "Reading";
  const facts = [
    search
      ? `${plural(found, "match", "matches")} in ${plural(scannedRecords, "record")} (${bytes(scannedBytes)})`
      : plural(found, "record"),
    remaining > 0 && `${count(remaining)} ${reader.isTail ? "behind" : "to go"}`,
    found > ROWS_MAX && `the last ${ROWS_MAX} are shown`,
  ];
  const share = scannedRecords / (scannedRecords + remaining);
  return (
    <div class="progress">
      {isRunning && <span class="spinner" />}
      <strong role="status">
        {isRunning
          ? activity
          : state === "at-end" && from === "newest"
            ? "Newest first"
            : ENDINGS[state]}
      </strong>
      <span class="muted">{facts.filter(Boolean).join(" · ")}</span>
      {search && !reader.isTail && remaining > 0 && (
        <Meter value={share} max={1}>
          {percent(share)}
        </Meter>
      )}
      <button onClick={() => (isRunning ? reader.stop() : reader.start())}>
        {isRunning ? "Stop" : state === "at-end" ? "Load newer" : "Continue"}
      </button>
    </div>
  );
}

// The buttons that save the shown or all matching records as files, and the progress of an export.
import { useEffect, useState } from "preact/hooks";
import type { TopicRecord } from "../../api/types";
import { bytes, count, plural } from "../../lib/format";
import { useStore } from "../../lib/store";
import { Notes, Notice } from "../../ui/states";
import { download } from "./DataView";
import { Exporter, FILE_BYTES_MAX, FILE_RECORDS_MAX } from "./exporter";
import type { Reader } from "./reader";

export function Export({ reader }: { reader: Reader }) {
  const { rows } = useStore(reader);
  const [exporter, setExporter] = useState<Exporter | null>(null);
  useEffect(() => () => exporter?.stop(), [exporter]);
  useEffect(() => () => setExporter(null), [reader]);
  async function save(from: Exporter) {
    const file = await from.nextFile();
    if (file) download(file, `${reader.topic}-${from.value.files}.jsonl`);
  }
  function begin(shown?: TopicRecord[]) {
    const fresh = new Exporter(reader.topic, reader.query, shown);
    setExporter(fresh);
    void save(fresh);
  }
  if (rows.length === 0) return null;
  return (
    <>
      <div class="export">
        <button onClick={() => begin(rows)}>Export shown</button>
        {!reader.isTail && (
          <button onClick={() => begin()}>Export all{reader.query.search && " matches"}</button>
        )}
        <span class="muted">
          A file holds up to {count(FILE_RECORDS_MAX)} records and {bytes(FILE_BYTES_MAX)}, oldest
          first.
        </span>
      </div>
      {exporter && (
        <Status
          exporter={exporter}
          onNext={() => save(exporter)}
          onCancel={() => setExporter(null)}
        />
      )}
    </>
  );
}

interface StatusProps {
  exporter: Exporter;
  onNext: () => void;
  onCancel: () => void;
}

function Status({ exporter, onNext, onCancel }: StatusProps) {
  const { state, files, records, scannedRecords, notes, error } = useStore(exporter);
  const saved = `${plural(records, "record")} in ${plural(files, "file")}`;
  const texts = {
    running: `Exporting: ${plural(scannedRecords, "record")} read`,
    "has-more": `Saved ${saved}. There are more.`,
    complete: notes.length > 0 ? `Saved ${saved}.` : `The export is complete: ${saved}.`,
    failed: `The export has failed after ${saved}.`,
  };
  return (
    <>
      <div class="export">
        <span role="status">{texts[state]}</span>
        {(state === "running" || state === "has-more") && (
          <button onClick={state === "running" ? onCancel : onNext}>
            {state === "running" ? "Cancel export" : "Export next file"}
          </button>
        )}
      </div>
      {error && <Notice tone="critical" text={error} />}
      <Notes notes={notes} />
    </>
  );
}

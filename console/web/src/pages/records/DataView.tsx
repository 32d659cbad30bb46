// A key, value or header as JSON, text or hex. Its schema may give the JSON. A download has its exact bytes.
import { useMemo, useState } from "preact/hooks";
import type { Data, Decoded } from "../../api/types";
import { bytesOf, hexDump, prettyJson, visible } from "../../lib/content";
import { bytes } from "../../lib/format";
import { Notice } from "../../ui/states";
import { Text } from "../../ui/Text";

/** A browser needs seconds to lay out megabytes of text. */
const SHOWN_BYTES_MAX = 256 * 1024;

interface Props {
  title: string;
  data: Data | null;
  decoded?: Decoded;
  /** The name of the download. */
  file: string;
}

export function DataView({ title, data, decoded, file }: Props) {
  return (
    <div class="data" role="group" aria-label={visible(title)}>
      <h3>
        <Text of={title} />
      </h3>
      {data ? <Content data={data} decoded={decoded} file={file} /> : <i class="muted">null</i>}
    </div>
  );
}

function Content({ data, decoded, file }: { data: Data; decoded?: Decoded; file: string }) {
  const whole = useMemo(() => bytesOf(data), [data]);
  const isCut = whole.length > SHOWN_BYTES_MAX;
  const views = useMemo(() => {
    const shown = whole.subarray(0, SHOWN_BYTES_MAX);
    const plain = data.encoding === "text" && !isCut ? prettyJson(data.data) : null;
    return {
      JSON: decoded?.json ? prettyJson(decoded.json) : plain,
      Text: new TextDecoder("utf-8", { ignoreBOM: true }).decode(shown),
      Hex: hexDump(shown),
    };
  }, [whole]);
  const [view, setView] = useState<keyof typeof views>(
    views.JSON ? "JSON" : data.encoding === "text" ? "Text" : "Hex",
  );
  const names = (["JSON", "Text", "Hex"] as const).filter((name) => views[name] !== null);
  return (
    <>
      <small>
        {bytes(data.size_bytes)}
        {isCut && `, of which ${bytes(SHOWN_BYTES_MAX)} are shown`}
        {decoded?.json && ` · decoded with schema ${decoded.schema_id}`}
      </small>
      <div class="choices">
        {names.map((name) => (
          <button aria-pressed={name === view} onClick={() => setView(name)}>
            {name}
          </button>
        ))}
      </div>
      <button onClick={() => download(whole, file)}>Save</button>
      {decoded?.error && (
        <Notice
          tone="warning"
          text={`${decoded.schema_id === null ? "Its schema" : `Schema ${decoded.schema_id}`} cannot decode these bytes. ${decoded.error}`}
        />
      )}
      <pre class={view === "Hex" ? "hex" : undefined} tabIndex={0}>
        <Text of={views[view] ?? ""} block />
      </pre>
    </>
  );
}

export function download(content: BlobPart, file: string) {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([content], { type: "application/octet-stream" }));
  link.download = file;
  link.click();
  URL.revokeObjectURL(link.href);
}

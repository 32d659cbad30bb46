// One whole record. Lists hold only the start of each field, so this reads the record again.
import { useResource } from "../../api/resource";
import type { TopicRecord } from "../../api/types";
import { setQuery } from "../../lib/address";
import { count, plural, timestamp } from "../../lib/format";
import { Dialog } from "../../ui/Dialog";
import { Empty, Loaded } from "../../ui/states";
import { DataView } from "./DataView";
import type { RecordQuery } from "./query";

const HEADERS_MAX = 200;

interface Props {
  topic: string;
  partition: number;
  offset: number;
  isolation: RecordQuery["isolation"];
}

export function RecordDialog({ topic, partition, offset, isolation }: Props) {
  const query: RecordQuery = {
    from: "offset",
    offset,
    partitions: String(partition),
    limit: 1,
    isolation,
  };
  const answer = useResource("/topics/{name}/records", { name: topic, query }, "once");
  return (
    <Dialog
      title={`Partition ${partition}, offset ${offset}`}
      wide
      onClose={() => setQuery({ record: undefined }, { replace: true })}
    >
      <Loaded resource={answer} what="the record">
        {({ records: [record] }) =>
          record?.offset === offset ? (
            <Fields record={record} file={`${topic}-${partition}-${offset}`} />
          ) : (
            <Empty title="No record was found at this offset">
              Retention or compaction may have removed it, or its transaction is not committed.
            </Empty>
          )
        }
      </Loaded>
    </Dialog>
  );
}

function Fields({ record, file }: { record: TopicRecord; file: string }) {
  const { timestamp_ms, headers } = record;
  return (
    <div class="stack">
      <p class="muted">
        {timestamp(timestamp_ms)} local time · timestamp {timestamp_ms} ·{" "}
        {plural(headers.length, "header")}
      </p>
      <DataView title="Key" data={record.key} decoded={record.key_decoded} file={`${file}.key`} />
      <DataView
        title="Value"
        data={record.value}
        decoded={record.value_decoded}
        file={`${file}.value`}
      />
      {headers.slice(0, HEADERS_MAX).map(({ key, value }) => (
        <DataView title={`Header ${key}`} data={value} file={`${file}.header`} />
      ))}
      {headers.length > HEADERS_MAX && (
        <small>{count(headers.length - HEADERS_MAX)} more headers are not shown.</small>
      )}
    </div>
  );
}

// The records of a topic: the form, the progress, the rows, and the record that is opened.
import { useEffect, useMemo, useState } from "preact/hooks";
import { denial } from "../../api/session";
import type { Data, Decoded, Topic, TopicRecord } from "../../api/types";
import { useQuery, withQuery } from "../../lib/address";
import { bytesOf, hexPairs } from "../../lib/content";
import { bytes, timestamp } from "../../lib/format";
import { useStore } from "../../lib/store";
import { Card } from "../../ui/layout";
import { Link } from "../../ui/Link";
import { Badge } from "../../ui/marks";
import { Empty, Notes, Notice } from "../../ui/states";
import { Table, type Column } from "../../ui/Table";
import { Text } from "../../ui/Text";
import { Export } from "./Export";
import { Progress } from "./Progress";
import { recordQuery } from "./query";
import { QueryForm } from "./QueryForm";
import { Reader } from "./reader";
import { RecordDialog } from "./RecordDialog";
import { recordsWritten } from "./WriteRecord";

const placeOf = (record: TopicRecord) => `${record.partition}-${record.offset}`;

const COLUMNS: Column<TopicRecord>[] = [
  {
    title: "Time",
    kind: "name",
    cell: (record) => (
      <Link to={withQuery({ record: placeOf(record) })}>{timestamp(record.timestamp_ms)}</Link>
    ),
  },
  { title: "Partition", kind: "number", cell: (record) => record.partition },
  { title: "Offset", kind: "number", cell: (record) => record.offset },
  {
    title: "Size",
    kind: "number",
    cell: ({ key, value }) => bytes((key?.size_bytes ?? 0) + (value?.size_bytes ?? 0)),
  },
  { title: "Key", kind: "long", cell: (record) => excerpt(record.key, record.key_decoded) },
  { title: "Value", kind: "long", cell: (record) => excerpt(record.value, record.value_decoded) },
];

export function Records({ topic }: { topic: Topic }) {
  const address = useQuery();
  const query = recordQuery(address, topic.partitions);
  const [submits, setSubmits] = useState(0);
  const written = useStore(recordsWritten);
  const reader = useMemo(
    () => new Reader(topic.name, query),
    [JSON.stringify(query), submits, query.from === "newest" && written],
  );
  const denied = denial(topic, "Read", "this topic");
  if (denied)
    return (
      <Card>
        <Empty title="You may not read the records">{denied}</Empty>
      </Card>
    );
  const opened = address.get("record")?.match(/^(\d+)-(\d+)$/);
  return (
    <>
      <Card>
        <QueryForm
          query={reader.query}
          partitions={topic.partitions}
          onSubmit={() => setSubmits(submits + 1)}
        />
        <Rows reader={reader} />
      </Card>
      {opened && (
        <RecordDialog
          key={opened[0]}
          topic={topic.name}
          partition={Number(opened[1])}
          offset={Number(opened[2])}
          isolation={query.isolation}
        />
      )}
    </>
  );
}

function Rows({ reader }: { reader: Reader }) {
  const { rows, state, error, notes } = useStore(reader);
  useEffect(() => {
    void reader.start();
    return () => reader.stop();
  }, [reader]);
  const isNewestFirst = reader.isTail || reader.query.from === "newest";
  return (
    <div class="records">
      <Progress reader={reader} />
      <Export reader={reader} />
      {error &&
        (state === "failed" ? (
          <Notice tone="critical" text={error} />
        ) : (
          <Notice tone="warning" text={`${error} The console tries again.`} />
        ))}
      <Notes notes={notes} />
      {rows.length > 0 ? (
        <Table
          label="records"
          columns={COLUMNS}
          rows={isNewestFirst ? [...rows].reverse() : rows}
          rowKey={placeOf}
        />
      ) : (
        state !== "failed" && (
          <Empty
            title={`No ${reader.query.search ? "matches" : "records"}${state === "at-end" ? "" : " yet"}`}
          >
            {state === "at-end" &&
              reader.query.isolation === "read_committed" &&
              "An open transaction hides its records and all later ones, unless the isolation is Uncommitted."}
          </Empty>
        )
      )}
    </div>
  );
}

function excerpt(data: Data | null, decoded?: Decoded) {
  if (!data) return <i class="muted">null</i>;
  if (decoded?.json)
    return (
      <div class="excerpt">
        <Text of={decoded.json} />
        {decoded.truncated && "…"}
      </div>
    );
  return (
    <div class="excerpt">
      {decoded && (
        <>
          <Badge tone="warning">not decoded</Badge>{" "}
        </>
      )}
      {data.encoding === "text" ? (
        <Text of={data.data} />
      ) : (
        <>
          <Badge>hex</Badge> {hexPairs(bytesOf(data))}
        </>
      )}
      {data.truncated && "…"}
    </div>
  );
}

// What a reset would do: in sum, and in each partition.
import { useState } from "preact/hooks";
import type { PlannedOffset, ResetPreview } from "../../api/types";
import { count, plural, UNKNOWN } from "../../lib/format";
import { Pager, PER_PAGE } from "../../ui/List";
import { Notes, Notice } from "../../ui/states";
import { Table, type Column } from "../../ui/Table";
import { Text } from "../../ui/Text";

const shiftOf = ({ current, offset }: PlannedOffset) => offset - (current ?? offset);

/** Transaction markers and compacted records have offsets too. */
const records = (offsets: number) => (offsets > 0 ? "up to " : "") + plural(offsets, "record");

const COLUMNS: Column<PlannedOffset>[] = [
  { title: "Topic", kind: "name", cell: (row) => <Text of={row.topic} /> },
  { title: "Partition", kind: "number", cell: (row) => row.partition },
  { title: "Current", kind: "number", cell: (row) => row.current ?? UNKNOWN },
  { title: "New", kind: "number", cell: (row) => <strong>{row.offset}</strong> },
  {
    title: "Change",
    kind: "number",
    cell: (row) =>
      row.current === null ? UNKNOWN : (shiftOf(row) > 0 ? "+" : "") + count(shiftOf(row)),
  },
  { title: "Lag afterwards", kind: "number", cell: (row) => count(row.end_offset - row.offset) },
];

export function ResetPlan({ plan: { offsets, blocked_by, notes } }: { plan: ResetPreview }) {
  const [page, setPage] = useState(1);
  if (offsets.length === 0) return <Notice text="The group has no offsets. Name a topic." />;
  const unset = offsets.filter((row) => row.current === null).length;
  const sum = (sign: number) =>
    offsets.reduce((total, row) => total + Math.max(0, sign * shiftOf(row)), 0);
  return (
    <>
      {blocked_by && <Notice tone="warning" text={blocked_by} />}
      <Notes notes={notes} />
      <p role="status">
        {unset < offsets.length && (
          <>
            The group would skip <strong>{records(sum(1))}</strong>, and read{" "}
            <strong>{records(sum(-1))}</strong> again.{" "}
          </>
        )}
        {unset > 0 &&
          `The group would get its first offset in ${plural(unset, "partition")}, and read nothing before it.`}
      </p>
      <div class="card">
        <Table
          label="new offsets"
          columns={COLUMNS}
          rows={offsets.slice((page - 1) * PER_PAGE, page * PER_PAGE)}
          rowKey={(row) => `${row.topic} ${row.partition}`}
        />
        <Pager page={page} total={offsets.length} onTurn={setPage} />
      </div>
    </>
  );
}

// Replicas that move to another node or are filled again, with their progress.
import type { Cluster, Move } from "../../api/types";
import { bytes, count, plural, UNKNOWN } from "../../lib/format";
import { Card } from "../../ui/layout";
import { TopicLink } from "../../ui/Link";
import { Meter } from "../../ui/marks";
import { Table, type Column } from "../../ui/Table";
import { Text } from "../../ui/Text";

const COLUMNS: Column<Move>[] = [
  { title: "Topic", kind: "name", cell: (move) => <TopicLink name={move.topic} /> },
  { title: "Partition", cell: (move) => move.partition },
  { title: "Kind", cell: (move) => (move.kind === "move" ? "Move" : "Refill") },
  { title: "Nodes", cell: (move) => `${move.from.join(", ")} → ${move.to.join(", ")}` },
  { title: "Progress", kind: "long", cell: progress },
  { title: "Waits for", kind: "long", cell: (move) => <Text of={move.waits_for ?? UNKNOWN} /> },
];

export function Moves({ moves }: { moves: Cluster["moves"] }) {
  const { items, partitions } = moves;
  return (
    <Card
      title="Moves and refills"
      aside={
        <div class="inline">
          <small>{plural(partitions, "partition")}</small>
          {progress(moves)}
        </div>
      }
    >
      <Table
        label="moves"
        columns={COLUMNS}
        rows={items}
        rowKey={(move) => `${move.topic} ${move.partition} ${move.kind}`}
      />
      {partitions > items.length && (
        <p class="pager">{count(partitions - items.length)} more are not shown.</p>
      )}
    </Card>
  );
}

function progress(work: { bytes: number; bytes_left: number }) {
  return (
    <Meter value={work.bytes - work.bytes_left} max={work.bytes}>
      {bytes(work.bytes_left)} left
    </Meter>
  );
}

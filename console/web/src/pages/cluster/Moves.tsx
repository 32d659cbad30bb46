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
    <Card title="Moves and refills" aside={<small>{total(moves)}</small>}>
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

/** It has no bar, because the server forgets each move that is complete. */
function total({ partitions, bytes_left, items }: Cluster["moves"]) {
  const left = `${items.every(isMeasured) ? "" : "at least "}${bytes(bytes_left)} left`;
  return [plural(partitions, "partition"), bytes_left > 0 && left].filter(Boolean).join(" · ");
}

function progress(move: Move) {
  if (!isMeasured(move)) return UNKNOWN;
  return (
    <Meter value={move.bytes - move.bytes_left} max={move.bytes}>
      {bytes(move.bytes_left)} left
    </Meter>
  );
}

/** Only a leader knows the size. */
const isMeasured = (move: Move) => move.bytes > 0 || move.waits_for === null;

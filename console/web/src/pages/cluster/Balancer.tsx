// What the automatic balancer is doing, and why.
import type { BalancerMove, BalancerStatus } from "../../api/types";
import { Card } from "../../ui/layout";
import { TopicLink } from "../../ui/Link";
import { Badge } from "../../ui/marks";
import { Table, type Column } from "../../ui/Table";
import { Text } from "../../ui/Text";

const COLUMNS: Column<BalancerMove>[] = [
  { title: "Topic", kind: "name", cell: (move) => <TopicLink name={move.topic} /> },
  { title: "Partition", cell: (move) => move.partition },
  { title: "Kind", cell: (move) => (move.kind === "replica" ? "Replica" : "Leader") },
  { title: "Nodes", cell: (move) => `${move.from.join(", ")} → ${move.to.join(", ")}` },
  { title: "Reason", kind: "long", cell: (move) => <Text of={move.reason} /> },
];

export function Balancer({ state, reason, moves }: BalancerStatus) {
  return (
    <Card
      title="Balancer"
      aside={<Badge tone={state === "balanced" ? "healthy" : "neutral"}>{state}</Badge>}
    >
      <p class="pager">
        <Text of={`${reason.charAt(0).toUpperCase()}${reason.slice(1)}.`} />
      </p>
      {moves.length > 0 && (
        <Table
          label="balancer"
          columns={COLUMNS}
          rows={moves}
          rowKey={(move) => `${move.topic} ${move.partition}`}
        />
      )}
    </Card>
  );
}

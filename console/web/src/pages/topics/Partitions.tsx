// The partitions of a topic, with their leaders and replicas.
import { useResource } from "../../api/resource";
import type { Partition, Topic } from "../../api/types";
import { pathTo } from "../../lib/address";
import { bytes, UNKNOWN } from "../../lib/format";
import { Card } from "../../ui/layout";
import { Link } from "../../ui/Link";
import { List, usePage } from "../../ui/List";
import { Badge } from "../../ui/marks";
import { Empty } from "../../ui/states";
import type { Column } from "../../ui/Table";

export function Partitions({ topic: { name, notes } }: { topic: Topic }) {
  const partitions = useResource("/topics/{name}/partitions", { name, query: usePage() });
  const records = pathTo("topics", name, "records");
  const columns: Column<Partition>[] = [
    {
      title: "Partition",
      cell: ({ partition }) => (
        <Link to={`${records}?partitions=${partition}`}>Partition {partition}</Link>
      ),
    },
    {
      title: "Leader",
      cell: ({ leader }) =>
        leader === null ? <Badge tone="critical">None</Badge> : `Node ${leader}`,
    },
    { title: "Replicas", cell: replicas },
    { title: "Start offset", kind: "number", cell: (row) => row.start_offset ?? UNKNOWN },
    { title: "End offset", kind: "number", cell: (row) => row.end_offset ?? UNKNOWN },
    { title: "Size", kind: "number", cell: (row) => bytes(row.size_bytes) },
  ];
  return (
    <Card>
      <List
        label="partitions"
        resource={partitions}
        shownNotes={notes}
        columns={columns}
        rowKey={(row) => row.partition}
        empty={<Empty title="No partitions" />}
      />
    </Card>
  );
}

function replicas(partition: Partition) {
  return (
    <div class="inline">
      {partition.replicas.map((id) =>
        partition.in_sync.includes(id) ? (
          <Badge>{id}</Badge>
        ) : (
          <Badge tone="warning">{id} is behind</Badge>
        ),
      )}
      {partition.moving && <small>moving</small>}
    </div>
  );
}

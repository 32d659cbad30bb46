// What clients report about themselves. The card appears with the first report.
import { useResource } from "../../api/resource";
import type { ClientReport } from "../../api/types";
import { count, duration, percent } from "../../lib/format";
import { Card } from "../../ui/layout";
import { Table, type Column } from "../../ui/Table";
import { Text } from "../../ui/Text";

const COLUMNS: Column<ClientReport>[] = [
  { title: "Client id", kind: "name", cell: (row) => <Text of={row.client_id} /> },
  { title: "User", kind: "name", cell: (row) => <Text of={row.user} /> },
  { title: "Instances", kind: "number", cell: (row) => count(row.instances) },
  { title: "Failed records", kind: "number", cell: (row) => count(row.failed_records) },
  { title: "Retried records", kind: "number", cell: (row) => count(row.retried_records) },
  { title: "Buffer used", kind: "number", cell: (row) => percent(row.buffer_used) },
  {
    title: "Longest poll interval",
    kind: "number",
    cell: (row) => duration(row.poll_interval_max_ms),
  },
];

export function ClientReports() {
  const clients = useResource("/cluster/client-metrics", {}, 10000).data?.clients ?? [];
  return clients.length === 0 ? null : (
    <Card title="What clients report">
      <Table
        label="reports of clients"
        columns={COLUMNS}
        rows={clients}
        rowKey={(row) => JSON.stringify([row.user, row.client_id])}
      />
    </Card>
  );
}

// What clients report about themselves. The card appears with the first report, and has only the
// columns that some client reports, because each library has its own.
import { useResource } from "../../api/resource";
import type { ClientReport } from "../../api/types";
import { count, duration, percent, type Format } from "../../lib/format";
import { Card } from "../../ui/layout";
import { Table, type Column } from "../../ui/Table";
import { Text } from "../../ui/Text";

const NAMES: Column<ClientReport>[] = [
  { title: "Client id", kind: "name", cell: (row) => <Text of={row.client_id} /> },
  { title: "User", kind: "name", cell: (row) => <Text of={row.user} /> },
];

interface Metric {
  title: string;
  field: Exclude<keyof ClientReport, "user" | "client_id">;
  format: Format;
}

const METRICS: Metric[] = [
  { title: "Instances", field: "instances", format: count },
  { title: "Failed records", field: "failed_records", format: count },
  { title: "Retried records", field: "retried_records", format: count },
  { title: "Buffer used", field: "buffer_used", format: percent },
  { title: "Longest poll interval", field: "poll_interval_max_ms", format: duration },
  { title: "Slowest request", field: "request_latency_max_ms", format: duration },
  { title: "Longest queue time", field: "queue_time_max_ms", format: duration },
  { title: "Longest throttling", field: "throttle_time_max_ms", format: duration },
  { title: "Opened connections", field: "opened_connections", format: count },
];

export function ClientReports() {
  const clients = useResource("/cluster/client-metrics", {}, 10000).data?.clients ?? [];
  const reported = METRICS.filter(({ field }) => clients.some((row) => row[field] !== null));
  const columns = reported.map(({ title, field, format }): Column<ClientReport> => ({
    title,
    kind: "number",
    cell: (row) => format(row[field]),
  }));
  return clients.length === 0 ? null : (
    <Card
      title="What clients report"
      aside={<small>Each node has more at /metrics/clients.</small>}
    >
      <Table
        label="reports of clients"
        columns={[...NAMES, ...columns]}
        rows={clients}
        rowKey={(row) => JSON.stringify([row.user, row.client_id])}
      />
    </Card>
  );
}

// The users and client ids that load the cluster most.
import { useResource } from "../../api/resource";
import type { ClientLoad } from "../../api/types";
import { byteRate, count, percent, recordRate, UNKNOWN } from "../../lib/format";
import { Card } from "../../ui/layout";
import { Empty, Loaded } from "../../ui/states";
import { Table, type Column } from "../../ui/Table";
import { Text } from "../../ui/Text";
import { DiagnosisLink } from "../diagnosis/DiagnosisLink";

const COLUMNS: Column<ClientLoad>[] = [
  {
    title: "Client id",
    kind: "name",
    cell: ({ user, client_id }) => (
      <DiagnosisLink of={{ user, client_id }}>
        <Text of={client_id} />
      </DiagnosisLink>
    ),
  },
  { title: "User", kind: "name", cell: (load) => <Text of={load.user} /> },
  {
    title: "Software",
    kind: "long",
    cell: (load) => <Text of={load.software.join(", ") || UNKNOWN} />,
  },
  { title: "Connections", kind: "number", cell: (load) => count(load.connections) },
  { title: "In", kind: "number", cell: (load) => byteRate(load.bytes_in_per_second) },
  { title: "Out", kind: "number", cell: (load) => byteRate(load.bytes_out_per_second) },
  { title: "Requests", kind: "number", cell: (load) => recordRate(load.requests_per_second) },
  { title: "Errors", kind: "number", cell: (load) => recordRate(load.errors_per_second) },
  {
    title: "Throttled",
    kind: "number",
    cell: (load) => percent(load.throttled_seconds_per_second),
  },
];

export function Clients() {
  const loads = useResource("/cluster/clients", {}, 5000);
  return (
    <Card title="Heaviest clients">
      <Loaded resource={loads} what="the clients">
        {({ clients }) =>
          clients.length === 0 ? (
            <Empty title="No clients">A client appears with its first request.</Empty>
          ) : (
            <Table
              label="clients"
              columns={COLUMNS}
              rows={clients}
              rowKey={(load) => JSON.stringify([load.user, load.client_id])}
            />
          )
        }
      </Loaded>
    </Card>
  );
}

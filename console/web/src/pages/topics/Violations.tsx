// The clients whose records do not match the topic's schemas.
import { useResource } from "../../api/resource";
import type { Violator } from "../../api/types";
import { pathTo } from "../../lib/address";
import { ago, count, percent, UNKNOWN } from "../../lib/format";
import { Card } from "../../ui/layout";
import { Link } from "../../ui/Link";
import { Empty, Loaded } from "../../ui/states";
import { Table, type Column } from "../../ui/Table";
import { Text } from "../../ui/Text";

const share = (value: number) => (value > 0 && value < 0.01 ? "under 1%" : percent(value));

const columns = (unchecked: number): Column<Violator>[] => [
  { title: "Client id", kind: "name", cell: (row) => <Text of={row.client_id} /> },
  { title: "User", kind: "name", cell: (row) => <Text of={row.user} /> },
  { title: "Invalid records", kind: "number", cell: (row) => count(row.invalid_records) },
  { title: "Unchecked in the topic", kind: "number", cell: () => share(unchecked) },
  { title: "Unchecked records", kind: "number", cell: (row) => count(row.unchecked_records) },
  { title: "Last seen", kind: "number", cell: (row) => ago(row.last_ms) },
  { title: "Last reason", kind: "long", cell: (row) => <Text of={row.last_reason ?? UNKNOWN} /> },
];

const TITLES = {
  off: "Schema violations",
  enforce: "Schema violations, which are rejected",
  count: "Schema violations, which are counted and stored",
};

export function Violations({ name }: { name: string }) {
  const resource = useResource("/topics/{name}/violations", { name }, 5000);
  return (
    <Card title={TITLES[resource.data?.mode ?? "off"]}>
      <Loaded resource={resource} what="the violations">
        {({ mode, clients, unchecked_share }) =>
          mode === "off" ? (
            <Empty title="This topic does not validate its records">
              <Link to={`${pathTo("topics", name, "settings")}?filter=validation`}>
                Set confluent.value.schema.validation
              </Link>{" "}
              to true. With schema.validation.mode=count, nothing is rejected.
            </Empty>
          ) : clients.length === 0 ? (
            <Empty title="No violations">A client appears with its first invalid record.</Empty>
          ) : (
            <Table
              label="violations"
              columns={columns(unchecked_share)}
              rows={clients}
              rowKey={(row) => JSON.stringify([row.user, row.client_id])}
            />
          )
        }
      </Loaded>
    </Card>
  );
}

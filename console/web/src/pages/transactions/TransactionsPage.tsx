// Open transactions. Those that hang come first, with their remedy.
import { request } from "../../api/client";
import { useResource } from "../../api/resource";
import type { Transaction } from "../../api/types";
import { duration } from "../../lib/format";
import { Confirm } from "../../ui/Confirm";
import { Action } from "../../ui/Dialog";
import { Card, PageHeader } from "../../ui/layout";
import { PartitionLinks } from "../../ui/Link";
import { FilterBar, List, useListQuery } from "../../ui/List";
import { Badge } from "../../ui/marks";
import { Empty } from "../../ui/states";
import type { Column } from "../../ui/Table";
import { Advice, Text } from "../../ui/Text";

const COLUMNS: Column<Transaction>[] = [
  { title: "Transactional id", kind: "name", cell: identity },
  { title: "Partitions", kind: "long", cell: (row) => <PartitionLinks of={row.partitions} /> },
  {
    title: "State",
    cell: (row) => (
      <div class="inline">
        {row.hangs && <Badge tone="critical">Hangs</Badge>}
        <Badge>{row.state}</Badge>
      </div>
    ),
  },
  { title: "Open for", kind: "number", cell: (row) => duration(row.age_ms) },
  { title: "Timeout", kind: "number", cell: (row) => duration(row.timeout_ms) },
  {
    title: "Actions",
    kind: "actions",
    cell: ({ transactional_id: id, state, started_ms }) =>
      id !== null && (
        <Action
          label="Abort"
          kind="danger"
          denied={state === "Ongoing" ? undefined : "This transaction is ending already."}
          dialog={<Abort name={id} startedMs={started_ms ?? undefined} />}
        />
      ),
  },
];

export function TransactionsPage() {
  const transactions = useResource("/transactions", { query: useListQuery() });
  return (
    <>
      <PageHeader title="Open transactions" />
      <Card>
        <FilterBar label="Filter transactions">
          <small>Consumers with read_committed cannot read past an open transaction.</small>
        </FilterBar>
        <List
          label="transactions"
          isSpread
          resource={transactions}
          columns={COLUMNS}
          rowKey={(row) =>
            row.transactional_id ?? JSON.stringify([row.producer_id, row.partitions])
          }
          empty={
            <Empty title="No open transactions">
              A transaction is listed until it is committed or aborted.
            </Empty>
          }
        />
      </Card>
    </>
  );
}

function identity({ transactional_id, producer_id, coordinator, remedy }: Transaction) {
  return (
    <>
      {transactional_id === null ? <i>Unknown</i> : <Text of={transactional_id} />}
      <small>
        Producer {producer_id} ·{" "}
        {coordinator === null ? "no coordinator" : `coordinated by node ${coordinator}`}
      </small>
      {remedy && <Advice of={remedy} />}
    </>
  );
}

function Abort({ name, startedMs }: { name: string; startedMs?: number }) {
  async function abort() {
    const query = { confirm: name, started_ms: startedMs };
    await request("delete", "/transactions/{name}", { name, query });
    return `Aborted the transaction of ${name}.`;
  }
  return (
    <Confirm title="Abort transaction" name={name} action={abort}>
      The records of this transaction are discarded, as after its timeout. Its producer gets an
      error, and may have to start again.
    </Confirm>
  );
}

// Why a user, a client id or a group is in trouble. The address names it, and the server diagnoses it.
import type { ComponentChildren } from "preact";
import { useResource } from "../../api/resource";
import type { Diagnosis } from "../../api/types";
import { setQuery, useQuery } from "../../lib/address";
import { duration, plural } from "../../lib/format";
import { Input, useFields } from "../../ui/form";
import { Card, PageHeader } from "../../ui/layout";
import { Empty, Loaded, Notice } from "../../ui/states";
import { Table, type Column } from "../../ui/Table";
import { clientColumns, denialColumns, throttleColumns, TRANSACTION_COLUMNS } from "./columns";
import type { Subject } from "./DiagnosisLink";

const INTERVAL_MS = 5000;

export function DiagnosisPage() {
  const query = useQuery();
  const [user, client_id, group] = ["user", "client_id", "group"].map(
    (name) => query.get(name) || undefined,
  );
  const subject = { user, client_id, group };
  const key = JSON.stringify(subject);
  return (
    <>
      <PageHeader title="Diagnose a client" />
      <Question key={key} subject={subject} />
      {(user ?? client_id ?? group) ? (
        <Findings key={`findings ${key}`} subject={subject} />
      ) : (
        <Empty title="Name a user, a client id or a group">
          You then see its denials, quotas, last fetches and blocking transactions.
        </Empty>
      )}
    </>
  );
}

function Question({ subject: { user = "", client_id = "", group = "" } }: { subject: Subject }) {
  const [values, field] = useFields({ user, client_id, group });
  function onSubmit(event: Event) {
    event.preventDefault();
    setQuery(values);
  }
  return (
    <Card title="Who is in trouble">
      <form class="stack card-body" onSubmit={onSubmit}>
        <div class="fields">
          <Input label="User" {...field("user")} />
          <Input label="Client id" {...field("client_id")} />
          <Input label="Group" {...field("group")} />
        </div>
        <div class="inline">
          <button class="primary">Diagnose</button>
          <small>A client must match all fields that you fill.</small>
        </div>
      </form>
    </Card>
  );
}

function Findings({ subject }: { subject: Subject }) {
  const resource = useResource("/diagnosis", { query: subject }, INTERVAL_MS);
  return (
    <Loaded resource={resource} what="the diagnosis">
      {(all) => {
        const lately = `None in the last ${duration(all.time_ms - all.since_ms)}`;
        const shared = { all, none: lately };
        return (
          <>
            {all.group && (
              <Notice
                text={`The group is ${all.group.state}, with ${plural(all.group.members, "member")}.`}
              />
            )}
            <Section
              {...shared}
              title="Denials"
              rows={all.denials}
              columns={denialColumns(all.time_ms)}
            />
            <Section
              {...shared}
              title="Quotas"
              rows={all.throttles}
              columns={throttleColumns(all.time_ms)}
            />
            <Section
              all={all}
              none="None"
              title="Open transactions"
              rows={all.transactions}
              columns={TRANSACTION_COLUMNS}
            />
            <Section
              {...shared}
              title="Clients"
              rows={all.clients}
              columns={clientColumns(all.time_ms)}
              aside={<small>librdkafka also fetches while its application does not poll.</small>}
            />
          </>
        );
      }}
    </Loaded>
  );
}

interface SectionProps<T> {
  all: Diagnosis;
  title: string;
  /** What an empty list means in a complete diagnosis. */
  none: string;
  rows: T[];
  columns: Column<T>[];
  aside?: ComponentChildren;
}

function Section<T>({ all, title, none, rows, columns, aside }: SectionProps<T>) {
  return (
    <Card title={title} aside={aside}>
      {rows.length === 0 ? (
        <p class="muted card-body">
          {all.is_complete ? none : "None found, but see the notes above"}.
        </p>
      ) : (
        <Table label={title} columns={columns} rows={rows} rowKey={(row) => rows.indexOf(row)} />
      )}
    </Card>
  );
}

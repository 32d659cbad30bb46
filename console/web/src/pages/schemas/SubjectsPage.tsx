// The subjects of the schema registry, or how to switch it on.
import { useResource } from "../../api/resource";
import type { SubjectSummary } from "../../api/types";
import { pathTo } from "../../lib/address";
import { Card, PageHeader } from "../../ui/layout";
import { Link } from "../../ui/Link";
import { FilterBar, List, useListQuery } from "../../ui/List";
import { Empty } from "../../ui/states";
import type { Column } from "../../ui/Table";
import { Text } from "../../ui/Text";

/** The server looks up each subject of a page, and schemas seldom change. */
export const INTERVAL_MS = 15_000;

const FORMATS: Record<string, string> = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "JSON Schema" };
export const formatName = (format: string) => FORMATS[format] ?? format;

const COLUMNS: Column<SubjectSummary>[] = [
  {
    title: "Subject",
    kind: "name",
    cell: ({ name }) => (
      <Link to={pathTo("schemas", name)}>
        <Text of={name} />
      </Link>
    ),
  },
  { title: "Type", cell: ({ format }) => <Text of={formatName(format)} /> },
  { title: "Latest version", kind: "number", cell: (subject) => subject.version },
  { title: "Schema id", kind: "number", cell: (subject) => subject.id },
];

export function SubjectsPage() {
  const subjects = useResource("/subjects", { query: useListQuery() }, INTERVAL_MS);
  return (
    <>
      <PageHeader title="Schemas" />
      <Card>
        {subjects.error?.body.error === "NO_SCHEMA_REGISTRY" ? (
          <Empty title="The schema registry is off on this node">
            Restart the node with <code>--schema-registry-port 8081</code>. The console then lists
            schemas, and shows Avro, Protobuf and JSON Schema records as JSON.
          </Empty>
        ) : (
          <>
            <FilterBar label="Filter subjects" />
            <List
              label="subjects"
              resource={subjects}
              columns={COLUMNS}
              rowKey={(subject) => subject.name}
              empty={
                <Empty title="No subjects">
                  A subject appears when a producer or <code>chronik-server schema create</code>{" "}
                  registers its first schema.
                </Empty>
              }
            />
          </>
        )}
      </Card>
    </>
  );
}

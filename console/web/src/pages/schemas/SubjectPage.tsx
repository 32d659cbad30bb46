// One version of a subject: its facts, its references, and its text or the changes since another one.
import { useMemo, useState } from "preact/hooks";
import { useResource } from "../../api/resource";
import type { Subject } from "../../api/types";
import { pathTo, setQuery, useQuery } from "../../lib/address";
import { prettyJson } from "../../lib/content";
import { diffLines, foldUnchanged, type Section } from "../../lib/diff";
import { count, plural } from "../../lib/format";
import { Select } from "../../ui/form";
import { Card, Figure, PageHeader } from "../../ui/layout";
import { Link } from "../../ui/Link";
import { Loaded } from "../../ui/states";
import { Table, type Column } from "../../ui/Table";
import { Text } from "../../ui/Text";
import { formatName, INTERVAL_MS } from "./SubjectsPage";

/** Older versions are reached through the address. */
const CHOICES_MAX = 500;
const ELEMENTS = { same: "span", added: "ins", removed: "del" } as const;

const textOf = ({ schema }: Subject) => prettyJson(schema) ?? schema.trimEnd();

export function SubjectPage({ name }: { name: string }) {
  const address = useQuery();
  const [version, other] = ["version", "compare"].map((it) => Number(address.get(it)) || undefined);
  const resource = useResource("/subjects/{name}", { name, query: { version } }, INTERVAL_MS);
  return (
    <>
      <PageHeader title={name} parent={<Link to={pathTo("schemas")}>Schemas</Link>} />
      <Loaded resource={resource} what="this subject">
        {(subject) => (
          <>
            <dl class="card figures">
              <Figure label="Type" value={formatName(subject.format)} />
              <Figure label="Compatibility" value={subject.compatibility.replace("_", " ")} />
              <Figure label="Versions" value={count(subject.versions.length)} />
              <Figure label="Schema id" value={String(subject.id)} />
            </dl>
            {subject.references.length > 0 && <References subject={subject} />}
            <Card title="Schema" aside={<Choices subject={subject} other={other} />}>
              <div class="card-body stack schema">
                {other ? (
                  <Comparison key={other} subject={subject} other={other} />
                ) : (
                  <pre>
                    <Text of={textOf(subject)} block />
                  </pre>
                )}
              </div>
            </Card>
          </>
        )}
      </Loaded>
    </>
  );
}

function Choices({ subject, other }: { subject: Subject; other?: number }) {
  const all = [...subject.versions.slice(-CHOICES_MAX), subject.version, other ?? subject.version];
  const versions = [...new Set(all)].sort((a, b) => b - a).map(String);
  return (
    <div class="inline versions">
      <Select
        label="Version"
        options={versions}
        value={String(subject.version)}
        onValue={(version) => setQuery({ version })}
      />
      <Select
        label="Compare with"
        options={["None", ...versions]}
        value={String(other ?? "None")}
        onValue={(value) => setQuery({ compare: Number(value) || undefined })}
      />
    </div>
  );
}

function References({ subject }: { subject: Subject }) {
  // A reference stays in the context of its schema, unless it names another one.
  const context = subject.name.match(/^:\.[^:]*:/)?.[0] ?? "";
  const columns: Column<Subject["references"][number]>[] = [
    { title: "Name", kind: "name", cell: ({ name }) => <Text of={name} /> },
    {
      title: "Subject",
      cell: ({ subject: name, version }) => (
        <Link
          to={`${pathTo("schemas", name.startsWith(":.") ? name : context + name)}?version=${version}`}
        >
          <Text of={name} />
        </Link>
      ),
    },
    { title: "Version", kind: "number", cell: ({ version }) => version },
  ];
  return (
    <Card title="References">
      <Table
        label="references"
        columns={columns}
        rows={subject.references}
        rowKey={({ name }) => name}
      />
    </Card>
  );
}

function Comparison({ subject, other }: { subject: Subject; other: number }) {
  const input = { name: subject.name, query: { version: other } };
  return (
    <Loaded resource={useResource("/subjects/{name}", input, "once")} what="the other version">
      {(it) =>
        it.version < subject.version ? (
          <Changes older={it} newer={subject} />
        ) : (
          <Changes older={subject} newer={it} />
        )
      }
    </Loaded>
  );
}

function Changes({ older, newer }: { older: Subject; newer: Subject }) {
  const lines = useMemo(() => diffLines(textOf(older), textOf(newer)), [older.id, newer.id]);
  const counted = (change: string) =>
    plural(lines.filter((line) => line.change === change).length, "line");
  const references = [older, newer].map((it) => JSON.stringify(it.references));
  return (
    <>
      <p role="status">
        From version {older.version} to {newer.version}: {counted("added")} added,{" "}
        {counted("removed")} removed.
        {references[0] !== references[1] && " The references differ."}
      </p>
      <pre class="diff" key={`${older.id} ${newer.id}`}>
        {foldUnchanged(lines).map((section) => (
          <Lines {...section} />
        ))}
      </pre>
    </>
  );
}

function Lines({ isFolded, lines }: Section) {
  const [isOpen, setOpen] = useState(!isFolded);
  return (
    <>
      {isFolded && (
        <button type="button" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
          {isOpen ? "Hide" : "Show"} {plural(lines.length, "unchanged line")}
        </button>
      )}
      {isOpen &&
        lines.map(({ change, text }) => {
          const Element = ELEMENTS[change];
          return (
            <Element>
              <Text of={text || " "} block />
            </Element>
          );
        })}
    </>
  );
}

// The tables of a diagnosis. Ages count from the server's time, because the browser's clock may differ.
import type { BlockingTransaction, Denial, DiagnosedClient, Throttle } from "../../api/types";
import { count, duration, plural, UNKNOWN } from "../../lib/format";
import { TopicLink } from "../../ui/Link";
import { Badge, type Tone } from "../../ui/marks";
import type { Column } from "../../ui/Table";
import { Advice, Text } from "../../ui/Text";

const CAUSES: Record<Denial["cause"], [Tone, string]> = {
  missing_allow: ["critical", "No ACL allows it"],
  matching_deny: ["critical", "An ACL denies it"],
  allowed_now: ["healthy", "Allowed by now"],
  unknown: ["neutral", "Not known"],
};

const EFFECTS: Record<BlockingTransaction["effect"], [Tone, string]> = {
  blocks: ["critical", "Blocks it"],
  holds_offsets: ["warning", "New members wait for its offsets"],
  ahead: ["warning", "Lies ahead of it"],
  possible: ["warning", "Holds back read_committed"],
};

const badge = ([tone, text]: [Tone, string]) => <Badge tone={tone}>{text}</Badge>;
const named = (name: string | null) => (name === null ? <i>hidden</i> : <Text of={name} />);
const ago = (nowMs: number, ms: number | null) =>
  ms === null ? UNKNOWN : `${duration(Math.max(0, nowMs - ms))} ago`;

function who({ user, client_id, host }: Pick<Denial, "user" | "client_id" | "host">) {
  return (
    <>
      <Text of={client_id} />
      <small>
        User <Text of={user} />
        {host !== null && ` from ${host}`}
      </small>
    </>
  );
}

/** Unlike in an advice, a backtick in the text has no meaning. */
function code(text: string | null) {
  return (
    text !== null && (
      <p class="advice">
        <code>
          <Text of={text} />
        </code>
      </p>
    )
  );
}

export const denialColumns = (nowMs: number): Column<Denial>[] => [
  {
    title: "Denied",
    kind: "name",
    cell: (row) => (
      <>
        {row.operation} on {row.resource_type} {named(row.resource_name)}
        <small>In {row.api}</small>
      </>
    ),
  },
  { title: "Client", kind: "name", cell: who },
  {
    title: "Cause",
    kind: "long",
    cell: (row) => (
      <>
        {badge(CAUSES[row.cause])}
        {row.acls.map(code)}
        {code(row.command)}
        {row.advice !== null && <Advice of={row.advice} />}
      </>
    ),
  },
  { title: "Times", kind: "number", cell: (row) => count(row.count) },
  { title: "Last", kind: "number", cell: (row) => ago(nowMs, row.last_ms) },
];

export const throttleColumns = (nowMs: number): Column<Throttle>[] => [
  {
    title: "Quota",
    kind: "name",
    cell: (row) => (
      <>
        {row.quota} = {named(row.limit === null ? null : String(row.limit))}
        <small>
          <Text of={row.entity} />
        </small>
      </>
    ),
  },
  { title: "Client", kind: "name", cell: who },
  {
    title: "State",
    cell: (row) =>
      badge(row.is_current ? ["critical", "Throttles it now"] : ["neutral", "Earlier"]),
  },
  { title: "Nodes", cell: (row) => row.nodes.join(", ") },
  {
    title: "Last delay",
    kind: "number",
    cell: (row) => (row.delay_ms === null ? "rejected" : duration(row.delay_ms)),
  },
  { title: "Last", kind: "number", cell: (row) => ago(nowMs, row.last_ms) },
];

export const TRANSACTION_COLUMNS: Column<BlockingTransaction>[] = [
  {
    title: "Transactional id",
    kind: "name",
    cell: ({ transactional_id: id, producer_id }) => (
      <>
        {id === null ? <i>hidden or not known</i> : <Text of={id} />}
        <small>Producer {producer_id}</small>
      </>
    ),
  },
  {
    title: "Partition",
    kind: "long",
    cell: ({ topic, partition, first_offset, held_offsets, effect }) =>
      topic === null ? (
        <>{effect === "holds_offsets" ? UNKNOWN : named(null)}</>
      ) : (
        <>
          <TopicLink name={topic} /> {partition}
          <small>
            {plural(held_offsets ?? 0, "offset")} from {count(first_offset)} on
          </small>
        </>
      ),
  },
  { title: "Effect", cell: (row) => badge(EFFECTS[row.effect]) },
  { title: "Open for", kind: "number", cell: (row) => duration(row.age_ms) },
  { title: "Timeout", kind: "number", cell: (row) => duration(row.timeout_ms) },
];

export const clientColumns = (nowMs: number): Column<DiagnosedClient>[] => [
  { title: "Client", kind: "name", cell: who },
  { title: "Last fetch", cell: (row) => ago(nowMs, row.last_fetch_ms) },
  {
    title: "Groups",
    kind: "long",
    cell: ({ groups }) =>
      groups.length === 0 ? (
        UNKNOWN
      ) : (
        <ul>
          {groups.map((it) => (
            <li>
              {named(it.group)}: heartbeat {ago(nowMs, it.last_heartbeat_ms)}, commit{" "}
              {ago(nowMs, it.last_commit_ms)}
              {it.left_ms !== null && `, left ${ago(nowMs, it.left_ms)}`}
              {it.leave_reason && code(it.leave_reason)}
            </li>
          ))}
        </ul>
      ),
  },
];

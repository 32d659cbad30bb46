// The offsets and the members of a group.
import { useResource } from "../../api/resource";
import type { Group, GroupOffset, Member } from "../../api/types";
import { pathTo, queryString } from "../../lib/address";
import { count, seconds, UNKNOWN } from "../../lib/format";
import { Card } from "../../ui/layout";
import { Link, PartitionLinks, TopicLink } from "../../ui/Link";
import { List, usePage } from "../../ui/List";
import { Empty } from "../../ui/states";
import type { Column } from "../../ui/Table";
import { Text } from "../../ui/Text";

const OFFSETS: Column<GroupOffset>[] = [
  { title: "Topic", kind: "name", cell: (row) => <TopicLink name={row.topic} /> },
  { title: "Partition", cell: (row) => row.partition },
  { title: "Client", cell: (row) => <Text of={row.client_id ?? UNKNOWN} /> },
  { title: "Committed", kind: "number", cell: (row) => recordAt(row, row.offset) },
  { title: "End offset", kind: "number", cell: (row) => row.end_offset ?? UNKNOWN },
  { title: "Lag in records", kind: "number", cell: lagOf },
  { title: "Lag in time", kind: "number", cell: (row) => seconds(row.lag_seconds) },
];

/** They follow if the records of a share group can wait. */
const WAITS: Column<GroupOffset>[] = [
  { title: "Waiting", kind: "number", cell: (row) => count(row.waiting_records) },
  { title: "Blocking offset", kind: "number", cell: (row) => recordAt(row, row.blocking_offset) },
  { title: "Blocked", kind: "number", cell: (row) => count(row.blocked_records) },
];

const MEMBERS: Column<Member>[] = [
  {
    title: "Client",
    kind: "name",
    cell: (member) => (
      <>
        <Text of={member.client_id} />
        <small>
          <Text of={member.member_id} />
        </small>
      </>
    ),
  },
  { title: "Host", cell: (member) => <Text of={member.host} /> },
  { title: "Instance", cell: (member) => <Text of={member.instance_id ?? UNKNOWN} /> },
  {
    title: "Partitions",
    kind: "long",
    cell: (member) => <PartitionLinks of={member.assignment} />,
  },
];

export function Offsets({ group }: { group: Group }) {
  const offsets = useResource("/groups/{name}/offsets", { name: group.id, query: usePage() });
  const hasWaits = offsets.data?.items.some((row) => row.waiting_records !== null);
  return (
    <Card>
      <List
        label="offsets"
        resource={offsets}
        shownNotes={group.notes}
        columns={hasWaits ? [...OFFSETS, ...WAITS] : OFFSETS}
        rowKey={(row) => `${row.topic} ${row.partition}`}
        empty={<Empty title="No offsets">The group has committed nothing.</Empty>}
      />
    </Card>
  );
}

export function Members({ group }: { group: Group }) {
  const members = useResource("/groups/{name}/members", { name: group.id, query: usePage() });
  return (
    <Card>
      <List
        label="members"
        resource={members}
        shownNotes={group.notes}
        columns={MEMBERS}
        rowKey={(member) => member.member_id}
        empty={
          <Empty title="No members">No consumer has joined this group, or all have left.</Empty>
        }
      />
    </Card>
  );
}

/** Without a commit, a consumer begins either at the oldest record or at the end. */
function lagOf({ lag_records, uncommitted_records }: GroupOffset) {
  return uncommitted_records ? `up to ${count(uncommitted_records)}` : count(lag_records);
}

/** Leads to the records from an offset on, which is where a stuck consumer fails. */
function recordAt({ topic, partition }: GroupOffset, offset: number | null) {
  if (offset === null) return UNKNOWN;
  const query = queryString({ from: "offset", offset, partitions: partition });
  return (
    <Link to={pathTo("topics", topic, "records") + query} label={`Records from offset ${offset}`}>
      {offset}
    </Link>
  );
}

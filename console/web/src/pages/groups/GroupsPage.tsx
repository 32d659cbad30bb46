// The list of consumer groups: all of them, or those of one topic.
import { useResource } from "../../api/resource";
import type { GroupSummary } from "../../api/types";
import { oneOf, useQuery } from "../../lib/address";
import { ago, count, UNKNOWN } from "../../lib/format";
import { Card, PageHeader } from "../../ui/layout";
import { GroupLink } from "../../ui/Link";
import { FilterBar, List, useListQuery } from "../../ui/List";
import { Empty } from "../../ui/states";
import type { Column } from "../../ui/Table";
import { Text } from "../../ui/Text";
import { GroupState } from "./GroupState";
import { lagInRecords, lagInTime } from "./lag";

const COLUMNS: Column<GroupSummary>[] = [
  { title: "Name", kind: "name", sort: "name", cell: (group) => <GroupLink id={group.id} /> },
  { title: "State", cell: (group) => <GroupState state={group.state} /> },
  { title: "Protocol", cell: (group) => group.protocol },
  {
    title: "Topics",
    cell: ({ topics }) => (
      <>
        <Text of={topics.slice(0, 3).join(", ") || UNKNOWN} />
        {topics.length > 3 && " and more"}
      </>
    ),
  },
  { title: "Members", kind: "number", sort: "members", cell: (group) => count(group.members) },
  {
    title: "Lag in records",
    kind: "number",
    sort: "lag_records",
    cell: lagInRecords,
  },
  {
    title: "Lag in time",
    kind: "number",
    sort: "lag_seconds",
    cell: lagInTime,
  },
  { title: "Last rebalance", kind: "number", cell: (group) => ago(group.last_rebalance_ms) },
];

export function GroupsPage() {
  return (
    <>
      <PageHeader title="Consumer groups" />
      <GroupList />
    </>
  );
}

export function GroupList({ topic, shownNotes }: { topic?: string; shownNotes?: string[] }) {
  const sort = oneOf(useQuery().get("sort"), ["name", "lag_records", "lag_seconds", "members"]);
  const groups = useResource("/groups", {
    query: { ...useListQuery(), filter_in: "all", sort, topic },
  });
  const when = topic ? "it commits an offset in this topic" : "its first consumer joins";
  return (
    <Card>
      <FilterBar label="Filter groups" />
      <List
        label="groups"
        isSpread
        resource={groups}
        shownNotes={shownNotes}
        columns={COLUMNS}
        sort={sort}
        rowKey={(group) => group.id}
        empty={<Empty title="No groups">A group appears when {when}.</Empty>}
      />
    </Card>
  );
}

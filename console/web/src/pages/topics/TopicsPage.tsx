// The list of topics.
import { useResource } from "../../api/resource";
import type { TopicSummary } from "../../api/types";
import { oneOf, useQuery } from "../../lib/address";
import { byteRate, bytes, count } from "../../lib/format";
import { Action } from "../../ui/Dialog";
import { Card, PageHeader } from "../../ui/layout";
import { TopicLink } from "../../ui/Link";
import { FilterBar, List, Switch, useListQuery } from "../../ui/List";
import { Badge } from "../../ui/marks";
import { Empty } from "../../ui/states";
import type { Column } from "../../ui/Table";
import { CreateTopic } from "./dialogs";
import { TopicHealth } from "./TopicHealth";

const COLUMNS: Column<TopicSummary>[] = [
  {
    title: "Name",
    kind: "name",
    sort: "name",
    cell: (topic) => (
      <div class="inline">
        <TopicLink name={topic.name} />
        {topic.internal && <Badge>Internal</Badge>}
        {topic.link && <Badge>Mirror</Badge>}
      </div>
    ),
  },
  { title: "Health", sort: "problems", cell: (topic) => <TopicHealth topic={topic} /> },
  {
    title: "Partitions",
    kind: "number",
    sort: "partitions",
    cell: (topic) => count(topic.partitions),
  },
  { title: "Replicas", kind: "number", cell: (topic) => topic.replication_factor },
  { title: "Records, at most", kind: "number", cell: (topic) => count(topic.records) },
  { title: "One copy", kind: "number", cell: (topic) => bytes(topic.size_bytes) },
  { title: "On disk", kind: "number", sort: "size", cell: (topic) => bytes(topic.disk_bytes) },
  {
    title: "In",
    kind: "number",
    sort: "bytes_in",
    cell: (topic) => byteRate(topic.bytes_in_per_second),
  },
  {
    title: "Out",
    kind: "number",
    sort: "bytes_out",
    cell: (topic) => byteRate(topic.bytes_out_per_second),
  },
];

export function TopicsPage() {
  const query = useQuery();
  const sort = oneOf(query.get("sort"), [
    "name",
    "size",
    "partitions",
    "bytes_in",
    "bytes_out",
    "problems",
  ]);
  const internal = query.get("internal") === "true";
  const topics = useResource("/topics", { query: { ...useListQuery(), sort, internal } });
  return (
    <>
      <PageHeader title="Topics" badges={topics.data && <Badge>{count(topics.data.total)}</Badge>}>
        <Action label="Create topic" kind="primary" dialog={<CreateTopic />} />
      </PageHeader>
      <Card>
        <FilterBar label="Filter topics">
          <Switch name="internal" label="Show internal topics" />
        </FilterBar>
        <List
          label="topics"
          resource={topics}
          columns={COLUMNS}
          sort={sort}
          rowKey={(topic) => topic.name}
          empty={<Empty title="No topics">Create one here, or with any Kafka client.</Empty>}
        />
      </Card>
    </>
  );
}

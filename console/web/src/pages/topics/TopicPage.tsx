// One topic: its figures and actions, above the tabs.
import { useResource } from "../../api/resource";
import { denial } from "../../api/session";
import type { Topic } from "../../api/types";
import { pathTo } from "../../lib/address";
import { byteRate, bytes, count, recordRate } from "../../lib/format";
import { Action } from "../../ui/Dialog";
import { Figure, PageHeader, Tabs } from "../../ui/layout";
import { Link } from "../../ui/Link";
import { Loaded } from "../../ui/states";
import { GroupList } from "../groups/GroupsPage";
import { Records } from "../records/Records";
import { WriteRecord } from "../records/WriteRecord";
import { AddPartitions, DeleteTopic } from "./dialogs";
import { Partitions } from "./Partitions";
import { Settings } from "./Settings";
import { TopicHealth } from "./TopicHealth";
import { Violations } from "./Violations";
import { Badge } from "../../ui/marks";

export const TOPIC_TABS = {
  partitions: "Partitions",
  records: "Records",
  groups: "Groups",
  settings: "Settings",
  violations: "Violations",
};

export function TopicPage({ name, tab = "partitions" }: { name: string; tab?: string }) {
  const resource = useResource("/topics/{name}", { name });
  const { data } = resource;
  return (
    <>
      <PageHeader
        title={name}
        parent={<Link to={pathTo("topics")}>Topics</Link>}
        badges={
          data && (
            <>
              <TopicHealth topic={data} />
              {data.link && <Badge>Mirror of link {data.link}</Badge>}
            </>
          )
        }
      >
        {data && <Actions topic={data} />}
      </PageHeader>
      <Loaded resource={resource} what="this topic">
        {(topic) => (
          <>
            <Figures topic={topic} />
            <Tabs
              label="Topic"
              tabs={TOPIC_TABS}
              current={tab}
              pathOf={(to) => pathTo("topics", name, to)}
            />
            {tab === "partitions" && <Partitions topic={topic} />}
            {tab === "records" && <Records key={topic.id} topic={topic} />}
            {tab === "groups" && <GroupList topic={name} shownNotes={topic.notes} />}
            {tab === "settings" && <Settings topic={topic} />}
            {tab === "violations" && <Violations name={name} />}
          </>
        )}
      </Loaded>
    </>
  );
}

function Actions({ topic }: { topic: Topic }) {
  const denied = (operation: string) =>
    topic.internal
      ? "Only the broker changes an internal topic."
      : topic.link && operation !== "Delete"
        ? `Only link ${topic.link} changes a mirror, until it is promoted.`
        : denial(topic, operation, "this topic");
  return (
    <>
      <Action
        label="Write a record"
        denied={denied("Write")}
        dialog={<WriteRecord topic={topic} />}
      />
      <Action
        label="Add partitions"
        denied={denied("Alter")}
        dialog={<AddPartitions topic={topic} />}
      />
      <Action
        label="Delete"
        kind="danger"
        denied={denied("Delete")}
        dialog={<DeleteTopic topic={topic} />}
      />
    </>
  );
}

function Figures({ topic }: { topic: Topic }) {
  return (
    <dl class="card figures">
      <Figure label="Partitions" value={count(topic.partitions)} />
      <Figure label="Replicas" value={count(topic.replication_factor)} />
      <Figure label="Records, at most" value={count(topic.records)} />
      <Figure label="One copy" value={bytes(topic.size_bytes)} />
      <Figure label="On disk" value={bytes(topic.disk_bytes)} />
      <Figure label="Records in" value={recordRate(topic.records_in_per_second)} />
      <Figure label="In" value={byteRate(topic.bytes_in_per_second)} />
      <Figure label="Out" value={byteRate(topic.bytes_out_per_second)} />
    </dl>
  );
}

// The topics that fill the disks, and the groups that are furthest behind.
import { useResource } from "../../api/resource";
import type { Groups, Topics } from "../../api/types";
import { pathTo } from "../../lib/address";
import { byteRate, bytes, plural } from "../../lib/format";
import { Card } from "../../ui/layout";
import { GroupLink, Link, TopicLink } from "../../ui/Link";
import { Meter } from "../../ui/marks";
import { Empty, Loaded, NoneFound } from "../../ui/states";
import { atLeast, lagInTime, neverCommits } from "../groups/lag";

export function Rankings({ shownNotes }: { shownNotes?: string[] }) {
  const topics = useResource("/topics", { query: { sort: "size", per_page: 5 } }, 5000);
  const groups = useResource("/groups", { query: { sort: "lag_seconds", per_page: 5 } }, 5000);
  return (
    <div class="columns">
      <Card
        title="Largest topics"
        aside={<Link to={`${pathTo("topics")}?sort=size`}>All topics</Link>}
      >
        <Loaded resource={topics} what="the topics" shownNotes={shownNotes}>
          {largest}
        </Loaded>
      </Card>
      <Card
        title="Slowest groups"
        aside={<Link to={`${pathTo("groups")}?sort=lag_seconds`}>All groups</Link>}
      >
        <Loaded resource={groups} what="the groups" shownNotes={shownNotes}>
          {slowest}
        </Loaded>
      </Card>
    </div>
  );
}

function largest({ items }: Topics) {
  if (items.length === 0)
    return (
      <Empty title="No topics">
        <Link to={pathTo("topics")}>Create a topic</Link>
      </Empty>
    );
  const max = Math.max(...items.map((topic) => topic.disk_bytes));
  return (
    <ol class="ranking">
      {items.map((topic) => (
        <li key={topic.name}>
          <TopicLink name={topic.name} />
          <small>{byteRate(topic.bytes_in_per_second)} in</small>
          <Meter value={topic.disk_bytes} max={max}>
            {bytes(topic.disk_bytes)} <span class="muted">on disk</span>
          </Meter>
        </li>
      ))}
    </ol>
  );
}

function slowest({ items, notes }: Groups) {
  if (items.length === 0 && notes.length > 0) return <NoneFound what="groups" />;
  if (items.length === 0)
    return <Empty title="No groups">A group appears when its first consumer joins.</Empty>;
  // Groups that are only seconds behind get short bars, even if no group is slower.
  const max = Math.max(60, ...items.map((group) => group.lag_seconds ?? 0));
  return (
    <ol class="ranking">
      {items.map((group) => (
        <li key={group.id}>
          <GroupLink id={group.id} />
          <small>
            {neverCommits(group) && "No commits"}
            {group.lag_records !== null &&
              atLeast(group, group.lag_records) + plural(group.lag_records, "record")}
          </small>
          <Meter value={group.lag_seconds ?? 0} max={max}>
            {lagInTime(group)} {group.lag_seconds !== null && <span class="muted">behind</span>}
          </Meter>
        </li>
      ))}
    </ol>
  );
}

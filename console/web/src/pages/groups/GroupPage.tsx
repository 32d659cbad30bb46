// One consumer group: its figures and actions, its lag over time, and why it has rebalanced.
import { request } from "../../api/client";
import { useResource } from "../../api/resource";
import { denial } from "../../api/session";
import type { Group } from "../../api/types";
import { navigate, pathTo } from "../../lib/address";
import { count, plural, UNKNOWN } from "../../lib/format";
import { Chart } from "../../ui/chart/Chart";
import { RECORDS, SECONDS } from "../../ui/chart/options";
import { Confirm } from "../../ui/Confirm";
import { Action } from "../../ui/Dialog";
import { Figure, PageHeader, Tabs } from "../../ui/layout";
import { Link } from "../../ui/Link";
import { Loaded, Notice } from "../../ui/states";
import { DiagnosisLink } from "../diagnosis/DiagnosisLink";
import { GroupState } from "./GroupState";
import { lagInRecords, lagInTime, neverCommits } from "./lag";
import { Members, Offsets } from "./lists";
import { Rebalances } from "./Rebalances";
import { ResetOffsets } from "./ResetOffsets";

export const GROUP_TABS = { overview: "Overview", offsets: "Offsets", members: "Members" };

export function GroupPage({ name, tab = "overview" }: { name: string; tab?: string }) {
  const resource = useResource("/groups/{name}", { name });
  const { data } = resource;
  return (
    <>
      <PageHeader
        title={name}
        parent={<Link to={pathTo("groups")}>Groups</Link>}
        badges={data && <GroupState state={data.state} />}
      >
        <DiagnosisLink of={{ group: name }}>Diagnose</DiagnosisLink>
        {data && <Actions group={data} />}
      </PageHeader>
      <Loaded resource={resource} what="this group">
        {(group) => (
          <>
            {neverCommits(group) && (
              <Notice
                tone="warning"
                text="This group has committed no offset, so its lag is unknown. Its members may be new, be stuck at their first record, or keep their offsets elsewhere."
              />
            )}
            {group.uncommitted_records > 0 && (
              <Notice
                tone="warning"
                text={`Partitions without a committed offset hold up to ${plural(group.uncommitted_records, "record")}, which the lag does not count. The consumers' auto.offset.reset decides whether they read them.`}
              />
            )}
            <dl class="card figures">
              <Figure label="Lag in records" value={lagInRecords(group)} />
              <Figure label="Lag in time" value={lagInTime(group)} />
              <Figure label="Members" value={count(group.members)} />
              <Figure label="Protocol" value={group.protocol} />
              <Figure label="Assignor" value={group.assignor || UNKNOWN} />
              <Figure label="Coordinator" value={`Node ${group.coordinator}`} />
            </dl>
            <Tabs
              label="Group"
              tabs={GROUP_TABS}
              current={tab}
              pathOf={(to) => pathTo("groups", name, to)}
            />
            {tab === "overview" && <Overview group={group} />}
            {tab === "offsets" && <Offsets group={group} />}
            {tab === "members" && <Members group={group} />}
          </>
        )}
      </Loaded>
    </>
  );
}

function Overview({ group }: { group: Group }) {
  const points = group.lag_history;
  return (
    <>
      <div class="columns">
        <Chart
          title="Lag in records"
          unit={RECORDS}
          points={points}
          lines={{ "all partitions": (point) => point.records }}
        />
        <Chart
          title="Lag in time"
          unit={SECONDS}
          points={points}
          lines={{ "oldest record": (point) => point.seconds }}
        />
      </div>
      <Rebalances group={group} />
    </>
  );
}

function Actions({ group }: { group: Group }) {
  const name = group.id;
  async function remove() {
    await request("delete", "/groups/{name}", { name, query: { confirm: name } });
    navigate(pathTo("groups"));
    return `Deleted ${name}.`;
  }
  const inUse = group.members > 0 ? "The group has members. Stop its consumers first." : undefined;
  return (
    <>
      <Action
        label="Reset offsets"
        denied={denial(group, "Read", "this group")}
        dialog={<ResetOffsets group={group} />}
      />
      <Action
        label="Delete"
        kind="danger"
        denied={denial(group, "Delete", "this group") ?? inUse}
        dialog={
          <Confirm title="Delete group" name={name} action={remove}>
            This deletes the offsets of the group. Its next consumers begin where their{" "}
            <code>auto.offset.reset</code> says.
          </Confirm>
        }
      />
    </>
  );
}

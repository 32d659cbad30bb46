// The first page: the whole cluster, or only the caller's topics and groups if the ACLs hide it.
import { useResource } from "../../api/resource";
import { denial, useSession } from "../../api/session";
import { Chart } from "../../ui/chart/Chart";
import { BYTE_RATE, MILLISECONDS, RECORDS } from "../../ui/chart/options";
import { PageHeader } from "../../ui/layout";
import { Loaded, Notice } from "../../ui/states";
import { Backup } from "./Backup";
import { Balancer } from "./Balancer";
import { ClientReports } from "./ClientReports";
import { Clients } from "./Clients";
import { Health } from "./Health";
import { Moves } from "./Moves";
import { Nodes } from "./Nodes";
import { Rankings } from "./Rankings";

export function FirstPage() {
  if (!denial(useSession(), "Describe")) return <ClusterPage />;
  return (
    <>
      <PageHeader title="Overview" />
      <Notice text="These are the topics and groups that you may see. Health, nodes and traffic need the permission Describe on the cluster." />
      <Rankings />
    </>
  );
}

function ClusterPage() {
  const resource = useResource("/cluster", {});
  const cluster = resource.data;
  return (
    <>
      <PageHeader title="Cluster">
        {cluster && (
          <small>
            {cluster.cluster_id} · format level {cluster.format_level}
          </small>
        )}
      </PageHeader>
      <Loaded resource={resource} what="the cluster">
        {(data) => (
          <>
            <Health cluster={data} />
            <Nodes cluster={data} />
          </>
        )}
      </Loaded>
      <Traffic shownNotes={cluster?.notes} />
      <Rankings shownNotes={cluster?.notes} />
      <Clients />
      <ClientReports />
      {cluster && cluster.balancer.state !== "off" && <Balancer {...cluster.balancer} />}
      {cluster && cluster.moves.partitions > 0 && <Moves moves={cluster.moves} />}
      {cluster && <Backup backup={cluster.backup} />}
    </>
  );
}

function Traffic({ shownNotes }: { shownNotes?: string[] }) {
  const traffic = useResource("/cluster/traffic", {});
  return (
    <Loaded resource={traffic} what="the traffic" shownNotes={shownNotes}>
      {({ points }) => (
        <div class="columns">
          <Chart
            title="Throughput"
            unit={BYTE_RATE}
            points={points}
            lines={{
              in: (point) => point.bytes_in_per_second,
              out: (point) => point.bytes_out_per_second,
            }}
          />
          <Chart
            title="Records per second"
            unit={RECORDS}
            points={points}
            lines={{ in: (point) => point.records_in_per_second }}
          />
          <Chart
            title="Produce latency"
            unit={MILLISECONDS}
            points={points}
            lines={{ p50: (point) => point.produce_p50_ms, p99: (point) => point.produce_p99_ms }}
          />
        </div>
      )}
    </Loaded>
  );
}

// The table of nodes. Those that are down or lag come first.
import type { Cluster, Node } from "../../api/types";
import { byteRate, bytes, count, duration, percent, plural, UNKNOWN } from "../../lib/format";
import { Card } from "../../ui/layout";
import { Badge, Meter, type Tone } from "../../ui/marks";
import { Table, type Column } from "../../ui/Table";
import { Text } from "../../ui/Text";
import { Maintenance } from "./Maintenance";

const STATES: Record<Node["state"], { label: string; tone: Tone; rank: number }> = {
  down: { label: "Down", tone: "critical", rank: 0 },
  lagging: { label: "Lagging", tone: "warning", rank: 1 },
  up: { label: "Up", tone: "healthy", rank: 2 },
  leaving: { label: "Leaving", tone: "neutral", rank: 2 },
  standby: { label: "Standby", tone: "neutral", rank: 2 },
};

export function Nodes({ cluster }: { cluster: Cluster }) {
  const nodes = [...cluster.nodes].sort(
    (a, b) => STATES[a.state].rank - STATES[b.state].rank || a.id - b.id,
  );
  const columns: Column<Node>[] = [
    { title: "Node", kind: "name", cell: (node) => name(node, node.id === cluster.controller_id) },
    { title: "State", cell: state },
    { title: "Version", cell: (node) => node.version ?? UNKNOWN },
    { title: "Shard load", cell: shardLoads },
    { title: "Disk", kind: "long", cell: disk },
    { title: "Leaders", kind: "number", cell: (node) => count(node.leaders) },
    { title: "Replicas", kind: "number", cell: (node) => count(node.replicas) },
    { title: "Stored", kind: "number", cell: (node) => bytes(node.stored_bytes) },
    { title: "In", kind: "number", cell: (node) => byteRate(node.bytes_in_per_second) },
    { title: "Out", kind: "number", cell: (node) => byteRate(node.bytes_out_per_second) },
    { title: "Produce p99", kind: "number", cell: (node) => duration(node.produce_p99_ms) },
  ];
  if (nodes.length > 1) columns.push({ title: "Actions", kind: "actions", cell: Maintenance });
  return (
    <Card title="Nodes">
      <Table label="nodes" columns={columns} rows={nodes} rowKey={(node) => node.id} />
    </Card>
  );
}

function name({ id, address, rack }: Node, isController: boolean) {
  return (
    <>
      Node {id} {isController && <Badge>Controller</Badge>}
      <small>
        <Text of={[address ?? UNKNOWN, rack].filter(Boolean).join(" · ")} />
      </small>
    </>
  );
}

function state(node: Node) {
  const { label, tone } = STATES[node.state];
  return (
    <>
      <Badge tone={tone}>{label}</Badge>
      {node.maintenance && <small>In maintenance</small>}
      {node.replicas_behind > 0 && <small>{plural(node.replicas_behind, "replica")} behind</small>}
      {node.records_behind ? <small>by {plural(node.records_behind, "offset")}</small> : null}
    </>
  );
}

function shardLoads({ shard_loads: loads }: Node) {
  if (loads.length === 0) return UNKNOWN;
  return (
    <div class="inline">
      <div class="shards" role="img" aria-label={`Shards: ${loads.map(percent).join(", ")}`}>
        {loads.map((load, shard) => (
          <span class={toneOf(load)} title={`Shard ${shard}: ${percent(load)}`}>
            <span style={{ height: percent(Math.min(1, load)) }} />
          </span>
        ))}
      </div>
      <span title="The busiest shard">{percent(Math.max(...loads))}</span>
    </div>
  );
}

function disk({ disk_size_bytes: size, disk_available_bytes: free }: Node) {
  if (!size || free === null) return UNKNOWN;
  const used = 1 - free / size;
  return (
    <>
      <Meter value={used} max={1} tone={toneOf(used)}>
        {percent(used)}
      </Meter>
      <small>
        {bytes(free)} of {bytes(size)} free
      </small>
    </>
  );
}

const toneOf = (share: number): Tone =>
  share >= 0.95 ? "critical" : share >= 0.85 ? "warning" : "neutral";

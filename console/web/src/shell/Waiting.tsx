// The page of a node that does not serve yet: whom it has found, how, and who is missing.
import { useEffect } from "preact/hooks";
import { reloadAll, useResource } from "../api/resource";
import { useSession } from "../api/session";
import type { Method, Peer } from "../api/types";
import { count, plural, UNKNOWN } from "../lib/format";
import { Card, PageHeader } from "../ui/layout";
import { Badge } from "../ui/marks";
import { Empty, Loaded, Loading } from "../ui/states";
import { Table, type Column } from "../ui/Table";
import { Text } from "../ui/Text";

const PEERS: Column<Peer>[] = [
  {
    title: "Node",
    kind: "name",
    cell: (peer) => (peer.node_id === null ? "Unknown" : `Node ${peer.node_id}`),
  },
  {
    title: "State",
    cell: (peer) =>
      peer.answers ? (
        peer.detail ? (
          <Badge tone="warning">Answers, but does not count yet</Badge>
        ) : (
          <Badge tone="healthy">Found</Badge>
        )
      ) : (
        <Badge tone="critical">Missing</Badge>
      ),
  },
  { title: "Address", kind: "long", cell: (peer) => <Text of={peer.address ?? UNKNOWN} /> },
  { title: "Found by", kind: "long", cell: (peer) => peer.found_by.join(", ") || UNKNOWN },
  { title: "Detail", kind: "long", cell: (peer) => peer.detail && <Text of={peer.detail} /> },
];

const METHODS: Column<Method>[] = [
  { title: "Method", kind: "name", cell: (method) => method.name },
  { title: "Addresses", cell: (method) => count(method.addresses) },
  { title: "Problem", kind: "long", cell: (method) => <Text of={method.problem ?? "None"} /> },
];

export function Waiting() {
  const { node_id } = useSession();
  const waiting = useResource("/waiting", {}, 2000);
  const serves = waiting.error?.status === 409;
  useEffect(() => {
    if (serves) reloadAll();
  }, [serves]);
  if (serves)
    return (
      <main>
        <Loading what="the cluster" />
      </main>
    );
  return (
    <main>
      <PageHeader title={`Node ${node_id} is waiting`} />
      <Loaded resource={waiting} what="the state of this node">
        {({ reason, expected, peers, methods }) => (
          <>
            <Card>
              <div class="health warning" role="status">
                <span class="spinner" />
                <div>
                  <Text of={reason.charAt(0).toUpperCase() + reason.slice(1)} block />
                  <small>The console opens by itself as soon as this node serves.</small>
                </div>
              </div>
            </Card>
            <Card
              title="Nodes"
              aside={
                expected !== null && (
                  <small>It expects {plural(expected, "node")}, itself included.</small>
                )
              }
            >
              {peers.length > 0 ? (
                <Table
                  label="nodes"
                  columns={PEERS}
                  rows={peers}
                  rowKey={(peer) => `${peer.node_id} ${peer.address}`}
                />
              ) : (
                <Empty title="It has found no other node" />
              )}
            </Card>
            {methods.length > 0 && (
              <Card title="How it looks for them">
                <Table
                  label="methods"
                  columns={METHODS}
                  rows={methods}
                  rowKey={(method) => method.name}
                />
              </Card>
            )}
          </>
        )}
      </Loaded>
    </main>
  );
}

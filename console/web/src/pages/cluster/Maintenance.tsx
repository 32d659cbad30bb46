// The button that begins or ends the maintenance of a node, with the controller's decision.
import { request } from "../../api/client";
import { useResource } from "../../api/resource";
import type { Node } from "../../api/types";
import { Action, FormDialog } from "../../ui/Dialog";
import { Loaded, Notice } from "../../ui/states";

export function Maintenance({ id, maintenance }: Node) {
  const name = String(id);
  return maintenance ? (
    <Action label="Resume" dialog={<End name={name} />} />
  ) : (
    <Action label="Maintain" dialog={<Begin name={name} />} />
  );
}

function Begin({ name }: { name: string }) {
  const decision = useResource("/nodes/{name}/stop", { name });
  async function begin() {
    await request("put", "/nodes/{name}/maintenance", { name });
    return `Node ${name} may stop within the next ten minutes.`;
  }
  return (
    <FormDialog
      title={`Maintenance of node ${name}`}
      submit="Begin maintenance"
      disabled={!decision.data?.allowed}
      action={begin}
    >
      <p>Other nodes lead its partitions until you resume it. This does not stop the node.</p>
      <Loaded resource={decision} what="the controller's decision">
        {({ allowed, reasons }) =>
          allowed ? (
            <Notice tone="healthy" text="The node may stop now." />
          ) : (
            <Notice tone="warning" text={`The node should not stop now: ${reasons.join("; ")}.`} />
          )
        }
      </Loaded>
    </FormDialog>
  );
}

function End({ name }: { name: string }) {
  async function end() {
    await request("delete", "/nodes/{name}/maintenance", { name });
    return `Resumed node ${name}.`;
  }
  return (
    <FormDialog title={`Resume node ${name}`} submit="Resume" action={end}>
      <p>The node leads its partitions again, and another node may be allowed to stop.</p>
    </FormDialog>
  );
}

// The dialogs that create, grow and delete a topic.
import { request } from "../../api/client";
import { denial, useSession } from "../../api/session";
import type { Topic } from "../../api/types";
import { navigate, pathTo } from "../../lib/address";
import { bytes, plural } from "../../lib/format";
import { optionalNumber, pairs } from "../../lib/parse";
import { Confirm } from "../../ui/Confirm";
import { FormDialog } from "../../ui/Dialog";
import { Input, TextArea, useFields } from "../../ui/form";
import { Notice } from "../../ui/states";

export function CreateTopic() {
  const isLimited = denial(useSession(), "Create");
  const [values, field] = useFields({ name: "", partitions: "", replicas: "", settings: "" });
  async function create() {
    const { name, partitions } = await request("post", "/topics", {
      body: {
        name: values.name.trim(),
        partitions: optionalNumber(values.partitions),
        replication_factor: optionalNumber(values.replicas),
        settings: Object.fromEntries(
          pairs(values.settings).map(([key, value]) => [key, value.trim()]),
        ),
      },
    });
    navigate(pathTo("topics", name));
    return `Created ${name} with ${plural(partitions, "partition")}.`;
  }
  return (
    <FormDialog title="Create topic" submit="Create" action={create}>
      {isLimited && (
        <Notice text="You lack the permission Create on the cluster, so you need it for the name of this topic." />
      )}
      <Input
        label="Name"
        required
        hint="Letters, digits, dots, dashes and underscores."
        {...field("name")}
      />
      <div class="fields">
        <Input
          label="Partitions"
          type="number"
          min={1}
          placeholder="Default"
          {...field("partitions")}
        />
        <Input
          label="Replicas"
          type="number"
          min={1}
          placeholder="Default"
          {...field("replicas")}
        />
      </div>
      <TextArea
        label="Settings"
        hint="One on each line, such as cleanup.policy=compact."
        {...field("settings")}
      />
    </FormDialog>
  );
}

export function AddPartitions({ topic: { name, partitions } }: { topic: Topic }) {
  const [{ total }, field] = useFields({ total: String(partitions + 1) });
  async function add() {
    await request("patch", "/topics/{name}", { name, body: { partitions: Number(total) } });
    return `${name} has ${total} partitions now.`;
  }
  return (
    <FormDialog title="Add partitions" submit="Add" action={add}>
      <p>
        Partitions cannot be removed again. A key may go to another partition afterwards, so its new
        records may be read before its old ones.
      </p>
      <Input
        label="New total"
        type="number"
        required
        min={partitions + 1}
        hint={`The topic has ${plural(partitions, "partition")}.`}
        {...field("total")}
      />
    </FormDialog>
  );
}

export function DeleteTopic({ topic }: { topic: Topic }) {
  const { name, id } = topic;
  async function remove() {
    await request("delete", "/topics/{name}", { name, query: { confirm: name, id } });
    navigate(pathTo("topics"));
    return `Deleted ${name}.`;
  }
  return (
    <Confirm title="Delete topic" name={name} action={remove}>
      This deletes {plural(topic.partitions, "partition")} with every record from all nodes.
      {topic.size_bytes > 0 && ` The last count found ${bytes(topic.size_bytes)}.`}
    </Confirm>
  );
}

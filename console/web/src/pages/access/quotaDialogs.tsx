// The kinds of quotas, and the dialogs that set and delete those of an entity.
import { request } from "../../api/client";
import type { EntityPart, Quota } from "../../api/types";
import { byteRate } from "../../lib/format";
import { Confirm } from "../../ui/Confirm";
import { FormDialog } from "../../ui/Dialog";
import { Input, Select, useFields } from "../../ui/form";
import { Text } from "../../ui/Text";

const perSecond = (value: number) => `${value}/s`;

export const LIMITS = [
  { name: "producer_byte_rate", title: "Produce", unit: "bytes/s", format: byteRate },
  { name: "consumer_byte_rate", title: "Consume", unit: "bytes/s", format: byteRate },
  {
    name: "request_percentage",
    title: "Request time",
    unit: "% of a core",
    format: (value: number) => `${value}%`,
  },
  {
    name: "controller_mutation_rate",
    title: "Partition changes",
    unit: "per second",
    format: perSecond,
  },
  {
    name: "connection_creation_rate",
    title: "New connections",
    unit: "per second",
    format: perSecond,
    forIp: true,
  },
];

const PARTS = { user: "User", "client-id": "Client id", ip: "IP address" };
const KINDS = {
  user: "A user",
  "client-id": "A client id",
  "user client-id": "A client id of a user",
  ip: "An IP address",
};

export function entityName(entity: EntityPart[]): string {
  return entity
    .map(({ type, name }) => (name === null ? `default ${type}` : `${type} ${name}`))
    .join(", ");
}

/** Without `quota`, it asks for the entity too. */
export function SetQuota({ quota }: { quota?: Quota }) {
  const [names, nameField] = useFields({ kind: "user", user: "", "client-id": "", ip: "" });
  const initial = Object.fromEntries(
    LIMITS.map(({ name }) => [name, String(quota?.values[name] ?? "")]),
  );
  const [typed, field] = useFields(initial);
  const types = names.kind.split(" ") as EntityPart["type"][];
  const entity = quota?.entity ?? types.map((type) => ({ type, name: names[type] || null }));
  const limits = LIMITS.filter(({ forIp = false }) => forIp === (entity[0]?.type === "ip"));
  const changed = limits.filter(({ name }) => typed[name] !== initial[name]);
  async function save() {
    const values = Object.fromEntries(
      changed.map(({ name }) => [name, typed[name]?.trim() || null]),
    );
    await request("patch", "/quotas", { body: { entity, values } });
    return `Set the quota of ${entityName(entity)}.`;
  }
  return (
    <FormDialog title="Set quota" submit="Save" disabled={changed.length === 0} action={save}>
      {quota ? (
        <p>
          It applies to{" "}
          <strong>
            <Text of={entityName(entity)} />
          </strong>
          .
        </p>
      ) : (
        <>
          <Select label="Applies to" options={KINDS} {...nameField("kind")} />
          {types.map((type) => (
            <Input
              key={type}
              label={PARTS[type]}
              hint="Leave it empty to set the default for all."
              {...nameField(type)}
            />
          ))}
        </>
      )}
      {limits.map(({ name, title, unit }) => (
        <Input
          key={name}
          label={`${title} (${unit})`}
          hint={unit === "bytes/s" ? "Such as 10MB or 512Ki." : undefined}
          placeholder="Not set"
          {...field(name)}
        />
      ))}
    </FormDialog>
  );
}

export function DeleteQuota({ quota: { entity, values } }: { quota: Quota }) {
  async function remove() {
    const removed = Object.fromEntries(Object.keys(values).map((name) => [name, null]));
    await request("patch", "/quotas", { body: { entity, values: removed } });
    return `Deleted the quota of ${entityName(entity)}.`;
  }
  return (
    <Confirm title="Delete quota" name={entityName(entity)} action={remove}>
      A more general quota applies afterwards, if there is one.
    </Confirm>
  );
}

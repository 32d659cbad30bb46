// Resets offsets in two steps. The second one commits exactly the offsets that the first has shown,
// and a change in the form discards them.
import { useState } from "preact/hooks";
import { request } from "../../api/client";
import type { Group, PlannedOffset, Reset, ResetPreview } from "../../api/types";
import { count, plural, timeInput } from "../../lib/format";
import { optionalNumber } from "../../lib/parse";
import { FormDialog } from "../../ui/Dialog";
import { Input, Select, useFields, useSubmit } from "../../ui/form";
import { Notice } from "../../ui/states";
import { ResetPlan } from "./ResetPlan";

const TARGETS = {
  earliest: "The oldest record",
  latest: "The end",
  time: "A time",
  offset: "An offset",
  shift: "A shift from the current offset",
};
const REQUEST_OFFSETS_MAX = 10_000;

export function ResetOffsets({ group }: { group: Group }) {
  const name = group.id;
  const [values, field] = useFields({
    to: "earliest" as Reset["to"],
    offset: "0",
    shift: "-1",
    time: timeInput(Date.now() - 3_600_000),
    topic: "",
    partition: "",
  });
  const [previewed, setPreviewed] = useState<{ values: object; plan: ResetPreview }>();
  const plan = previewed?.values === values ? previewed.plan : undefined;
  const isReady = plan && !plan.blocked_by && plan.offsets.length > 0;
  const { to, topic } = values;

  async function preview() {
    const body: Reset = topic ? { to, topic, partition: optionalNumber(values.partition) } : { to };
    if (to === "time") body.value = new Date(values.time).getTime();
    if (to === "offset" || to === "shift") body.value = Number(values[to]);
    setPreviewed({
      values,
      plan: await request("post", "/groups/{name}/offsets/preview", { name, body }),
    });
  }

  // The preview has its own button, so that a double click cannot apply what nobody has seen.
  const previewing = useSubmit(preview, values);
  const form = (
    <form class="stack" onSubmit={previewing.onSubmit}>
      <div class="fields">
        <Select label="Reset to" options={TARGETS} {...field("to")} />
        {to === "time" && (
          <Input label="Local time" type="datetime-local" step={1} required {...field("time")} />
        )}
        {to === "offset" && (
          <Input label="Offset" type="number" min={0} required {...field("offset")} />
        )}
        {to === "shift" && (
          <Input label="Shift (negative goes back)" type="number" required {...field("shift")} />
        )}
        <Input
          label="Topic"
          placeholder="All with offsets"
          list="group-topics"
          {...field("topic")}
        />
        {topic && (
          <Input
            label="Partition"
            type="number"
            min={0}
            placeholder="All"
            {...field("partition")}
          />
        )}
        <button class={isReady ? undefined : "primary"} aria-disabled={previewing.isBusy}>
          Preview
        </button>
      </div>
      <datalist id="group-topics">
        {group.topics.map((each) => (
          <option value={each} />
        ))}
      </datalist>
      {previewing.error && <Notice tone="critical" text={previewing.error} />}
    </form>
  );
  return (
    <FormDialog
      title="Reset offsets"
      wide
      before={form}
      submit="Apply these offsets"
      danger
      disabled={!isReady || previewing.isBusy}
      action={() => commit(name, plan?.offsets ?? [])}
    >
      {plan ? (
        <ResetPlan plan={plan} />
      ) : (
        <p class="muted">The preview shows each new offset, and changes nothing.</p>
      )}
    </FormDialog>
  );
}

async function commit(name: string, planned: PlannedOffset[]) {
  for (let done = 0; done < planned.length; done += REQUEST_OFFSETS_MAX) {
    const offsets = planned
      .slice(done, done + REQUEST_OFFSETS_MAX)
      .map(({ topic, partition, offset }) => ({ topic, partition, offset }));
    await request("put", "/groups/{name}/offsets", { name, body: { offsets } }).catch(
      (error: Error) => {
        throw done > 0
          ? new Error(`${error.message} The first ${count(done)} offsets are set.`)
          : error;
      },
    );
  }
  return `Set ${plural(planned.length, "offset")}.`;
}

// The settings of a topic. Those that differ from the default come first.
import { useState } from "preact/hooks";
import { request } from "../../api/client";
import { denial } from "../../api/session";
import type { Setting, Topic } from "../../api/types";
import { bytes, duration, UNKNOWN } from "../../lib/format";
import { Action, FormDialog } from "../../ui/Dialog";
import { Input, Select, useFields } from "../../ui/form";
import { Card } from "../../ui/layout";
import { FilterBar, Switch, useListQuery } from "../../ui/List";
import { useQuery } from "../../lib/address";
import { Badge } from "../../ui/marks";
import { Empty } from "../../ui/states";
import { Table, type Column } from "../../ui/Table";
import { Text } from "../../ui/Text";

const SOURCES = ["topic", "broker", "default"];

export function Settings({ topic }: { topic: Topic }) {
  const { filter = "" } = useListQuery();
  const onlyChanged = useQuery().get("changed") === "true";
  if (!topic.settings) {
    return (
      <Card>
        <Empty title="You may not see the settings">
          You need the permission DescribeConfigs on this topic.
        </Empty>
      </Card>
    );
  }
  const rows = topic.settings
    .filter(
      ({ name, source }) =>
        name.includes(filter.toLowerCase()) && !(onlyChanged && source === "default"),
    )
    .sort((a, b) => SOURCES.indexOf(a.source) - SOURCES.indexOf(b.source));
  const denied = denial(topic, "AlterConfigs", "this topic");
  const columns: Column<Setting>[] = [
    { title: "Setting", kind: "name", cell: (setting) => setting.name },
    {
      title: "Value",
      cell: ({ name, value }) => (
        <>
          <Text of={value ?? UNKNOWN} />
          <small>{meaning(name, value)}</small>
        </>
      ),
    },
    { title: "Source", cell: source },
    {
      title: "Actions",
      kind: "actions",
      cell: (setting) => (
        <Action
          label="Change"
          denied={denied}
          dialog={<ChangeSetting topic={topic.name} setting={setting} />}
        />
      ),
    },
  ];
  return (
    <Card>
      <FilterBar label="Filter settings">
        <Switch name="changed" label="Hide defaults" />
      </FilterBar>
      {rows.length > 0 ? (
        <Table label="settings" columns={columns} rows={rows} rowKey={(setting) => setting.name} />
      ) : (
        <Empty
          title={filter ? "No settings match the filter" : "All settings have their default"}
        />
      )}
    </Card>
  );
}

function source(setting: Setting) {
  if (setting.source === "default") return <span class="muted">Default</span>;
  if (setting.source === "broker") return <Badge>Broker</Badge>;
  const otherwise = meaning(setting.name, setting.default) ?? setting.default;
  return (
    <>
      <Badge>This topic</Badge>
      {otherwise !== null && (
        <small>
          instead of <Text of={otherwise} />
        </small>
      )}
    </>
  );
}

function ChangeSetting({ topic, setting }: { topic: string; setting: Setting }) {
  const { name } = setting;
  const [{ use, value, typed }, field] = useFields({
    use: "own",
    value: setting.value ?? "",
    typed: "",
  });
  const wanted = use === "own" ? value : null;
  // The last value that was found to delete records.
  const [risky, setRisky] = useState<string | null>();
  const deletes = risky === wanted;
  async function save() {
    const change = { name: topic, body: { settings: { [name]: wanted } } };
    const preview = deletes ? null : await request("post", "/topics/{name}/preview", change);
    if (preview?.deletes) {
      setRisky(wanted);
      const meant = meaning(name, preview.settings[name] ?? null) ?? "This value";
      throw new Error(
        `${meant} deletes ${preview.deletes.text} of ${topic}. Nothing is changed yet.`,
      );
    }
    await request("patch", "/topics/{name}", change);
    return `Changed ${name}.`;
  }
  return (
    <FormDialog
      title={`Change ${name}`}
      submit={deletes ? "Save and delete records" : "Save"}
      danger={deletes}
      disabled={deletes && typed !== topic}
      question={wanted}
      action={save}
    >
      {setting.documentation && <p class="muted">{setting.documentation}</p>}
      {setting.source === "topic" && (
        <Select
          label="Use"
          options={{
            own: "A value for this topic",
            default: `The default (${setting.default || "none"})`,
          }}
          {...field("use")}
        />
      )}
      {use === "own" && (
        <Input label="Value" hint={meaning(name, value) ?? unitsOf(name)} {...field("value")} />
      )}
      {deletes && <Input label="Type the name of the topic to confirm" {...field("typed")} />}
    </FormDialog>
  );
}

function unitsOf(name: string): string | undefined {
  if (name.endsWith(".ms")) return "Such as 90s, 12h or 7d.";
  return name.endsWith(".bytes") ? "Such as 512Mi or 10GB." : undefined;
}

/** A number of milliseconds or bytes in a handier unit. */
function meaning(name: string, value: string | null): string | undefined {
  const number = Number(value);
  if (!Number.isSafeInteger(number) || number < 1) return undefined;
  if (number < 1000) return name.endsWith(".ms") ? `${number} ms` : undefined;
  return name.endsWith(".ms")
    ? duration(number)
    : name.endsWith(".bytes")
      ? bytes(number)
      : undefined;
}

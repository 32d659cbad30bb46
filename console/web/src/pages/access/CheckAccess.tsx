// The dialog that explains why a user may or may not do something.
import { useState } from "preact/hooks";
import { request } from "../../api/client";
import type { Explanation } from "../../api/types";
import { close, Dialog } from "../../ui/Dialog";
import { Input, Select, useFields, useSubmit } from "../../ui/form";
import { Notes, Notice } from "../../ui/states";
import { OPERATIONS } from "./operations";

export function CheckAccess() {
  const [checked, setChecked] = useState<{ values: object; found: Explanation }>();
  const [values, field] = useFields({
    user: "",
    resource_type: "Topic" as keyof typeof OPERATIONS,
    resource_name: "",
    operation: "Read",
    host: "",
    groups: "",
  });
  const operations = OPERATIONS[values.resource_type].filter((it) => it !== "All");
  const operation = operations.find((it) => it === values.operation) ?? operations[0] ?? "";
  const { error, onSubmit } = useSubmit(async () => {
    setChecked(undefined);
    const found = await request("get", "/acls/explain", { query: { ...values, operation } });
    setChecked({ values, found });
  }, values);
  const found = checked?.values === values ? checked.found : undefined;
  return (
    <Dialog title="Check access" onClose={close}>
      <form class="stack" onSubmit={onSubmit}>
        <Input label="User" required {...field("user")} />
        <div class="fields">
          <Select
            label="Resource type"
            options={Object.keys(OPERATIONS)}
            {...field("resource_type")}
          />
          <Select
            label="Operation"
            options={operations}
            {...field("operation")}
            value={operation}
          />
        </div>
        {values.resource_type !== "Cluster" && (
          <Input label="Resource name" required {...field("resource_name")} />
        )}
        <div class="fields">
          <Input label="Host" hint="The address of the client." {...field("host")} />
          <Input label="Groups" hint="Those in the user's OAuth token." {...field("groups")} />
        </div>
        {error && <Notice tone="critical" text={error} />}
        {found && (
          <>
            {found.depends_on_host ? (
              <Notice text={`It depends on the host: ${found.reason}. Enter one.`} />
            ) : (
              <Notice
                tone={found.allowed ? "healthy" : "warning"}
                text={`${found.allowed ? "Allowed" : "Denied"}: ${found.reason}.`}
              />
            )}
            <Notes notes={found.acls} />
            <Notes notes={found.inactive_acls.map((acl) => `ACLs for groups are off: ${acl}`)} />
          </>
        )}
        <div class="dialog-buttons">
          <button type="button" onClick={close}>
            Close
          </button>
          <button class="primary">Check</button>
        </div>
      </form>
    </Dialog>
  );
}

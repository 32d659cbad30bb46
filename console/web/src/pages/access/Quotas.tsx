// The list of quotas.
import { useResource } from "../../api/resource";
import { denial, useSession } from "../../api/session";
import type { Quota } from "../../api/types";
import { UNKNOWN } from "../../lib/format";
import { Action } from "../../ui/Dialog";
import { FilterBar, List, useListQuery } from "../../ui/List";
import { Empty } from "../../ui/states";
import type { Column } from "../../ui/Table";
import { Text } from "../../ui/Text";
import { DeleteQuota, entityName, LIMITS, SetQuota } from "./quotaDialogs";

export function Quotas() {
  const denied = denial(useSession(), "AlterConfigs");
  const quotas = useResource("/quotas", { query: useListQuery() });
  const columns: Column<Quota>[] = [
    { title: "Applies to", kind: "name", cell: (quota) => <Text of={entityName(quota.entity)} /> },
    ...LIMITS.map(({ name, title, format }): Column<Quota> => ({
      title,
      kind: "number",
      cell: ({ values }) => (values[name] === undefined ? UNKNOWN : format(values[name])),
    })),
    {
      title: "Actions",
      kind: "actions",
      cell: (quota) => (
        <>
          <Action label="Change" denied={denied} dialog={<SetQuota quota={quota} />} />
          <Action
            label="Delete"
            kind="danger"
            denied={denied}
            dialog={<DeleteQuota quota={quota} />}
          />
        </>
      ),
    },
  ];
  return (
    <>
      <FilterBar label="Filter quotas">
        <Action label="Set quota" kind="primary" denied={denied} dialog={<SetQuota />} />
      </FilterBar>
      <List
        label="quotas"
        resource={quotas}
        columns={columns}
        rowKey={(quota) => JSON.stringify(quota.entity)}
        empty={
          <Empty title="No quotas">
            A quota limits what a user, a client or an address may use.
          </Empty>
        }
      />
    </>
  );
}

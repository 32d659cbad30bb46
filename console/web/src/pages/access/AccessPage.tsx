// The tabs for users, ACLs and quotas. A tab that the caller may not see says what is missing.
import { denial, useSession } from "../../api/session";
import { pathTo } from "../../lib/address";
import { Card, PageHeader, Tabs } from "../../ui/layout";
import { Empty } from "../../ui/states";
import { Acls } from "./Acls";
import { Quotas } from "./Quotas";
import { Users } from "./Users";

export const ACCESS_TABS = { users: "Users", acls: "ACLs", quotas: "Quotas" };

export function AccessPage({ tab = "users" }: { tab?: string }) {
  return (
    <>
      <PageHeader title="Access" />
      <Tabs label="Access" tabs={ACCESS_TABS} current={tab} pathOf={(to) => pathTo("access", to)} />
      <Card>
        <Content tab={tab} />
      </Card>
    </>
  );
}

function Content({ tab }: { tab: string }) {
  const session = useSession();
  const denied = denial(session, tab === "quotas" ? "DescribeConfigs" : "Describe");
  if (denied) return <Empty title="You may not see this list">{denied}</Empty>;
  if (tab === "users") return <Users />;
  if (tab === "quotas") return <Quotas />;
  if (session.acls) return <Acls />;
  return (
    <Empty title="ACLs are not enabled">
      Every client may do everything. The setting <code>acls_enabled</code> enables them.
    </Empty>
  );
}

// The users that have a password, and the dialogs that change them.
import { request } from "../../api/client";
import { useResource } from "../../api/resource";
import { denial, useSession } from "../../api/session";
import type { User } from "../../api/types";
import { Confirm } from "../../ui/Confirm";
import { Action, FormDialog } from "../../ui/Dialog";
import { Input, useFields } from "../../ui/form";
import { FilterBar, List, useListQuery } from "../../ui/List";
import { Badge } from "../../ui/marks";
import { Empty } from "../../ui/states";
import type { Column } from "../../ui/Table";
import { Text } from "../../ui/Text";

export function Users() {
  const denied = denial(useSession(), "Alter");
  const users = useResource("/users", { query: useListQuery() });
  const columns: Column<User>[] = [
    {
      title: "Name",
      kind: "name",
      cell: (user) => (
        <div class="inline">
          <Text of={user.name} />
          {user.super_user && <Badge>Super user</Badge>}
        </div>
      ),
    },
    { title: "Mechanisms", kind: "long", cell: (user) => user.mechanisms.join(", ") },
    {
      title: "Actions",
      kind: "actions",
      cell: ({ name }) => (
        <>
          <Action label="Set password" denied={denied} dialog={<SetPassword user={name} />} />
          <Action
            label="Delete"
            kind="danger"
            denied={denied}
            dialog={<DeleteUser name={name} />}
          />
        </>
      ),
    },
  ];
  return (
    <>
      <FilterBar label="Filter users">
        <Action label="Create user" kind="primary" denied={denied} dialog={<SetPassword />} />
      </FilterBar>
      <List
        label="users"
        resource={users}
        columns={columns}
        rowKey={(user) => user.name}
        empty={
          <Empty title="No users">Users sign in with a password on listeners with SASL.</Empty>
        }
      />
    </>
  );
}

/** Without `user`, it asks for the name of a new one. */
function SetPassword({ user }: { user?: string }) {
  const isNew = user === undefined;
  const [{ name, password, again }, field] = useFields({
    name: user ?? "",
    password: "",
    again: "",
  });
  async function save() {
    if (password !== again) throw new Error("The two passwords differ. Type them again.");
    if (isNew) await refuseExisting(name);
    await request("put", "/users/{name}", { name, body: { password } });
    return isNew ? `Created ${name}.` : `Set the password of ${name}.`;
  }
  return (
    <FormDialog title={isNew ? "Create user" : "Set password"} submit="Save" action={save}>
      {isNew ? (
        <Input label="Name" required {...field("name")} />
      ) : (
        <p>
          The old password of{" "}
          <strong>
            <Text of={name} />
          </strong>{" "}
          will no longer work.
        </p>
      )}
      <Input
        label="Password"
        type="password"
        required
        autocomplete="new-password"
        {...field("password")}
      />
      <Input
        label="Password again"
        type="password"
        required
        autocomplete="new-password"
        {...field("again")}
      />
    </FormDialog>
  );
}

/** The request that creates a user would also replace the password of an existing one. */
async function refuseExisting(name: string) {
  const { items } = await request("get", "/users", { query: { filter: name, per_page: 500 } });
  if (items.some((user) => user.name === name)) {
    throw new Error(
      "This user exists already. Choose another name, or set its password in the list.",
    );
  }
}

function DeleteUser({ name }: { name: string }) {
  const isCaller = useSession().principal === `User:${name}`;
  async function remove() {
    await request("delete", "/users/{name}", { name, query: { confirm: name } });
    return `Deleted ${name}.`;
  }
  return (
    <Confirm title="Delete user" name={name} action={remove}>
      {isCaller && <strong>You are signed in as this user. </strong>}The user can no longer sign in.
      Its ACLs and quotas stay.
    </Confirm>
  );
}

// The list of ACLs, and the dialogs that create and delete one.
import { request } from "../../api/client";
import { useResource } from "../../api/resource";
import { denial, useSession } from "../../api/session";
import type { Acl } from "../../api/types";
import { Confirm } from "../../ui/Confirm";
import { Action, FormDialog } from "../../ui/Dialog";
import { Input, Select, useFields } from "../../ui/form";
import { FilterBar, List, useListQuery } from "../../ui/List";
import { Badge } from "../../ui/marks";
import { Empty } from "../../ui/states";
import type { Column } from "../../ui/Table";
import { Text } from "../../ui/Text";
import { CheckAccess } from "./CheckAccess";
import { OPERATIONS } from "./operations";

export function Acls() {
  const denied = denial(useSession(), "Alter");
  const acls = useResource("/acls", { query: { ...useListQuery(), filter_in: "all" } });
  const columns: Column<Acl>[] = [
    { title: "Principal", kind: "name", cell: (acl) => <Text of={acl.principal} /> },
    {
      title: "Permission",
      cell: ({ permission }) => (
        <Badge tone={permission === "Allow" ? "healthy" : "critical"}>{permission}</Badge>
      ),
    },
    { title: "Operation", cell: (acl) => acl.operation },
    { title: "Resource type", cell: (acl) => acl.resource_type },
    {
      title: "Resource name",
      kind: "long",
      cell: (acl) => (
        <>
          <Text of={acl.resource_name} /> {acl.pattern === "Prefixed" && <Badge>Prefix</Badge>}
        </>
      ),
    },
    { title: "Host", cell: (acl) => <Text of={acl.host === "*" ? "Any" : acl.host} /> },
    {
      title: "Actions",
      kind: "actions",
      cell: (acl) => (
        <Action label="Delete" kind="danger" denied={denied} dialog={<DeleteAcl acl={acl} />} />
      ),
    },
  ];
  return (
    <>
      <FilterBar label="Filter ACLs">
        <Action label="Check access" onlyReads dialog={<CheckAccess />} />
        <Action label="Create ACL" kind="primary" denied={denied} dialog={<CreateAcl />} />
      </FilterBar>
      <List
        label="ACLs"
        resource={acls}
        columns={columns}
        rowKey={(acl) => JSON.stringify(acl)}
        empty={
          <Empty title="No ACLs">Super users need none. Create ACLs for everybody else.</Empty>
        }
      />
    </>
  );
}

function CreateAcl() {
  const [values, field] = useFields<Acl>({
    principal: "",
    host: "*",
    resource_type: "Topic",
    resource_name: "",
    pattern: "Literal",
    operation: "Read",
    permission: "Allow",
  });
  const operations = OPERATIONS[values.resource_type];
  const operation = operations.includes(values.operation) ? values.operation : operations[0];
  const isCluster = values.resource_type === "Cluster";
  async function create() {
    const principal = values.principal.includes(":")
      ? values.principal
      : `User:${values.principal}`;
    const body: Acl = {
      ...values,
      principal,
      operation,
      ...(isCluster && { resource_name: "kafka-cluster", pattern: "Literal" }),
    };
    await request("post", "/acls", { body });
    return "Created the ACL.";
  }
  return (
    <FormDialog title="Create ACL" submit="Create" action={create}>
      <Input
        label="Principal"
        required
        hint="For example User:alice, Group:ops, or User:* for everybody."
        {...field("principal")}
      />
      <div class="fields">
        <Select
          label="Resource type"
          options={Object.keys(OPERATIONS)}
          {...field("resource_type")}
        />
        <Select label="Operation" options={operations} {...field("operation")} value={operation} />
        <Select label="Permission" options={["Allow", "Deny"]} {...field("permission")} />
      </div>
      {!isCluster && (
        <div class="fields">
          <Input
            label="Resource name"
            required
            placeholder="A name, or *"
            {...field("resource_name")}
          />
          <Select
            label="Matches"
            options={{ Literal: "This name", Prefixed: "Names with this prefix" }}
            {...field("pattern")}
          />
        </div>
      )}
      <Input
        label="Host"
        required
        hint="The address of the client, or * for all."
        {...field("host")}
      />
    </FormDialog>
  );
}

function DeleteAcl({ acl }: { acl: Acl }) {
  async function remove() {
    await request("post", "/acls/delete", { body: acl });
    return "Deleted the ACL.";
  }
  return (
    <Confirm title="Delete ACL" name={acl.principal} action={remove}>
      This ACL {acl.permission === "Allow" ? "allows" : "denies"} {acl.operation} on the{" "}
      {acl.resource_type} {acl.pattern === "Prefixed" && "prefix "}
      <strong>
        <Text of={acl.resource_name} />
      </strong>
      . The deletion also affects clients that are connected.
    </Confirm>
  );
}

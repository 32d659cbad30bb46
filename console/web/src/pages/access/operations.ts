// What an ACL can allow or deny.
import type { Acl } from "../../api/types";

/** The operations that have an effect on each type of resource. */
export const OPERATIONS: Record<Acl["resource_type"], [Acl["operation"], ...Acl["operation"][]]> = {
  Topic: [
    "Read",
    "Write",
    "Describe",
    "Create",
    "Delete",
    "Alter",
    "DescribeConfigs",
    "AlterConfigs",
    "All",
  ],
  Group: ["Read", "Describe", "Delete", "DescribeConfigs", "AlterConfigs", "All"],
  Cluster: [
    "Describe",
    "Create",
    "Alter",
    "DescribeConfigs",
    "AlterConfigs",
    "ClusterAction",
    "IdempotentWrite",
    "All",
  ],
  TransactionalId: ["Describe", "Write", "TwoPhaseCommit", "All"],
  DelegationToken: ["Describe", "All"],
  User: ["DescribeTokens", "CreateTokens", "All"],
};

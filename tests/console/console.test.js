// The order of the tests. run.sh starts this file. Only one cluster runs at a time, and the tests
// of a cluster share it and one browser tab.
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { unansweredOperations } from "./harness/contract.js";
import { stage } from "./harness/stage.js";
import { access, restrictedUser } from "./suites/access.js";
import { claims } from "./suites/claims.js";
import { firstPage, lostNode, maintenance, startingCluster } from "./suites/cluster.js";
import { denials, diagnosis } from "./suites/diagnosis.js";
import { groups, queues, transactions } from "./suites/groups.js";
import { keyboard } from "./suites/keyboard.js";
import { behindNginx } from "./suites/proxy.js";
import { records } from "./suites/records.js";
import { schemas, withoutRegistry } from "./suites/schemas.js";
import { adminToken, signingIn } from "./suites/session.js";
import { rareStates } from "./suites/states.js";
import { topics } from "./suites/topics.js";

describe("an open cluster", () => {
  const open = stage({ isSecured: false });
  open.cluster.flags = (id) => (id === 1 ? ["--schema-registry-port", open.cluster.sparePort] : []);
  startingCluster(open);
  topics(open);
  records(open);
  keyboard(open);
  firstPage(open);
  groups(open);
  transactions(open);
  rareStates(open);
  schemas(open);
  queues(open);
  claims(open);
  diagnosis(open);
  adminToken(open);
  maintenance(open);
  lostNode(open);
});

describe("a secured cluster", () => {
  const secured = stage({ isSecured: true });
  signingIn(secured);
  withoutRegistry(secured);
  access(secured);
  denials(secured);
  restrictedUser(secured);
});

describe("a cluster behind nginx", behindNginx);

describe("the OpenAPI file", () => {
  it("has no operation without a successful answer", () => {
    assert.deepEqual(unansweredOperations(), []);
  });
});

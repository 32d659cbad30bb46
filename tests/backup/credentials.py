"""Where a node without keys gets its credentials for S3."""

import stores
import stubs
from cluster import Node, serving, verify
from harness import contains, equal, ok, wait_until


def role(world):
    store, token = stores.S3Stub(world), world.folder / "token"
    token.write_text("first-token")
    agent = world.enter_context(stubs.Agent("first-token", "first-key"))
    store.variables = stores.s3_variables(store.stub.url, key=None) | {
        "AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{agent.url}/v1/credentials",
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": str(token),
    }
    node = serving(world, "node", store.variables)
    verify(world, store)
    with store.stub.lock:
        equal(len(store.requests_with("first-key")), len(store.stub.requests), "requests with the key of the role")
    ok("a node and `backup verify` get their credentials from the agent of the pod")

    agent.token, agent.key = "second-token", "second-key"
    token.write_text("second-token")
    wait_until("the new key is used", lambda: store.requests_with("second-key"))
    node.await_point()
    for key in ("first-key", "second-key"):
        equal({one.headers["x-amz-security-token"] for one in store.requests_with(key)}, {f"token-of-{key}"}, "the security tokens")
    ok("it reads the token file again, and renews credentials that expire")


def keyless(world):
    store = stores.S3Stub(world)
    variables = Node(world, "node", stores.s3_variables(store.stub.url, key=None)).environment()
    for words in ("standalone", "backup verify"):
        said = " ".join(world.command(words, variables, code=2).split())
        contains(said, "there are no credentials for AWS", "AWS_EC2_METADATA_DISABLED", "set AWS_ACCESS_KEY_ID")
    equal(store.stub.requests, [], "requests to the store")
    ok("without keys, and with AWS_EC2_METADATA_DISABLED, a node refuses to start")

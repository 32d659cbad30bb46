// Three nodes on loopback, and the Kafka clients of clients.py. All of them end with this process.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { eventually } from "./wait.js";

export const ADMIN_PASSWORD = "the-password-of-admin";
export const ADMIN_TOKEN = "0123456789abcdef0123456789abcdef";
/** The browser resolves this name to loopback, which the console cannot know. */
export const REMOTE_NAME = "console.test";
/** It is the name of a group, a client, a user and a transaction, and the content of a record. */
export const MARKUP = `<img src=x onerror="alert(1)"></a>&amp;%2F?#`;

const NODES = [1, 2, 3];
const { CONSOLE_SERVER, CONSOLE_PYTHON, PATH } = process.env;

// With the long election timeout, leaders and coordinators stay where they are on a busy machine.
const SETTINGS = `
shards = 2
disk_reserve_bytes = 0
wal_budget_bytes = "128MiB"
auto_create_topics_enable = false
offsets_topic_num_partitions = 3
transaction_state_log_num_partitions = 3
transaction_max_timeout_ms = "60m"
group_consumer_heartbeat_interval_ms = 500
group_consumer_min_heartbeat_interval_ms = 500
raft.election_timeout_ms = 10000
admin_addr = "127.0.0.1"
admin_token_file = "token"
http_hosts = "${REMOTE_NAME}"
`;
const OPEN = `
bind_addr = "127.0.0.1"
object_store.path = "bucket"
`;
const SECURED = `
ssl_keystore_location = "certs/server.pem"
initial_password_file = "password"
super_users = "User:admin"
raft.ssl_keystore_location = "certs/node.pem"
raft.ssl_truststore_location = "certs/ca.pem"
`;

export class Cluster {
  #processes = new Map();
  /** Further flags of a node. */
  flags = () => [];

  constructor(isSecured) {
    this.isSecured = isSecured;
  }

  async prepare() {
    this.folder = mkdtempSync(join(tmpdir(), "cluster-"));
    this.firstPort = await freePorts(10);
    this.sparePort = this.firstPort + 9;
    const write = (name, text) => writeFileSync(join(this.folder, name), text, { mode: 0o600 });
    const peers = NODES.map((id) => `${id}@${this.address(id)}`);
    write("chronik.toml", `peers = "${peers}"${SETTINGS}${this.isSecured ? SECURED : OPEN}`);
    write("token", ADMIN_TOKEN);
    if (!this.isSecured) return;
    write("password", ADMIN_PASSWORD);
    execFileSync(CONSOLE_SERVER, ["certs", "init", "--host", "127.0.0.1"], {
      cwd: this.folder,
      stdio: "pipe",
    });
  }

  // Each node has three ports in a row: Kafka, Raft and admin.
  kafkaPort = (id) => this.firstPort + 3 * (id - 1);
  adminPort = (id) => this.kafkaPort(id) + 2;
  httpPort = (id) => (this.isSecured ? this.adminPort(id) : this.kafkaPort(id));
  address = (id) => `127.0.0.1:${this.kafkaPort(id)}`;

  async start(...ids) {
    for (const id of ids) {
      const flags = ["--config", "chronik.toml", "--node-id", id, "--data-dir", `data${id}`];
      flags.push("--admin-port", this.adminPort(id), ...this.flags(id));
      if (this.isSecured) flags.push("--listeners", `SASL_SSL://${this.address(id)}`);
      this.spawn(`node${id}`, [CONSOLE_SERVER, "standalone", ...flags]);
    }
    for (const id of ids) await this.#answers(id, "/health/live");
  }

  async ready() {
    for (const id of NODES) await this.#answers(id, "/health/ready");
  }

  /** Calls a function of clients.py, at most once for each name, and waits for its end. */
  async clients(command) {
    if (!this.#processes.has("clients")) {
      const script = fileURLToPath(new URL("clients.py", import.meta.url));
      const password = this.isSecured ? ADMIN_PASSWORD : "";
      this.spawn("clients", [CONSOLE_PYTHON, script, this.address(1), MARKUP, password]);
    }
    this.#processes.get("clients").child.stdin.write(`${command}\n`);
    await eventually(() => assert.match(this.#log("clients"), new RegExp(`done ${command}`)));
  }

  async kill(name) {
    const { child, exit } = this.#processes.get(name);
    child.kill("SIGKILL");
    await exit;
  }

  async stop() {
    await Promise.all([...this.#processes.keys()].map((name) => this.kill(name)));
    rmSync(this.folder, { recursive: true });
  }

  lastLogLines() {
    return [...this.#processes.keys()]
      .flatMap((name) => [`---- ${name}`, ...this.#log(name).split("\n").slice(-12)])
      .join("\n");
  }

  #log(name) {
    return readFileSync(join(this.folder, `${name}.log`), "utf8");
  }

  spawn(name, command) {
    const log = openSync(join(this.folder, `${name}.log`), "a");
    const child = spawn("setpriv", ["--pdeathsig", "KILL", ...command], {
      cwd: this.folder,
      env: { PATH },
      stdio: ["pipe", log, log],
    });
    this.#processes.set(name, { child, exit: once(child, "exit") });
  }

  #answers(id, path) {
    return eventually(async () => {
      const response = await fetch(`http://127.0.0.1:${this.httpPort(id)}${path}`);
      assert.equal(response.status, 200, await response.text());
    });
  }
}

/** The first of so many free ports in a row, below those of outgoing connections. */
function freePorts(count) {
  return eventually(async () => {
    const first = randomInt(12_000, 19_000);
    for (let port = first; port < first + count; port++) {
      const server = createServer().listen(port, "127.0.0.1");
      await once(server, "listening");
      await once(server.close(), "close");
    }
    return first;
  });
}

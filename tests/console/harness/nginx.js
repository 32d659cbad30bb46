// Real nginx with the configuration of the manual. Only its addresses and certificate are replaced.
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const manual = readFileSync(new URL("../../../docs/console.md", import.meta.url), "utf8");
const [, SERVER] = manual.match(/```nginx\n(.*?)```/s);
const [, CONSOLE_URL] = manual.match(/^console_url = "(.*)"$/m);

/** The browser resolves it to loopback. Only console_url tells the nodes about it. */
const NAME = "proxy.test";

/** Starts nginx in front of node 1 of a secured cluster, and returns the console's URL there. */
export function startNginx(cluster) {
  const url = new URL(CONSOLE_URL);
  const certificate = join(cluster.folder, "certs/server.pem");
  let server = SERVER;
  for (const [written, used] of [
    ["listen 443", `listen 127.0.0.1:${cluster.sparePort}`],
    [url.hostname, NAME],
    ["/etc/nginx/ops.crt", certificate],
    ["/etc/nginx/ops.key", certificate],
    ["127.0.0.1:9094", `127.0.0.1:${cluster.adminPort(1)}`],
  ]) {
    assert(server.includes(written), `the manual has no ${written}`);
    server = server.replace(written, used);
  }
  const buffers = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
  const http = `access_log off; ${buffers.map((name) => `${name}_temp_path ${name};`).join(" ")}`;
  const main = "daemon off; master_process off; pid nginx.pid; events {}";
  writeFileSync(join(cluster.folder, "nginx.conf"), `${main} http { ${http} ${server} }`);
  cluster.spawn("nginx", ["nginx", "-p", cluster.folder, "-c", "nginx.conf", "-e", "stderr"]);
  url.host = `${NAME}:${cluster.sparePort}`;
  return url;
}

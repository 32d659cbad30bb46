// Stands between the browser and a node, and checks each exchange with the API. The browser itself
// forgets bodies when it leaves a page. Headers pass unchanged, Host and Origin too.
import { once } from "node:events";
import { readFileSync } from "node:fs";
import http from "node:http";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { gunzipSync } from "node:zlib";
import { checkExchange } from "./contract.js";

/** Adds what violates the contract to the set `faults`. */
export async function startProxy(port, faults) {
  // Without a timeout, the proxy never closes a connection just when a client uses it again.
  const server = http.createServer({ keepAliveTimeout: 0 }, (request, response) => {
    forward(port, request, response, faults).catch(() => response.destroy());
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    origin: `http://127.0.0.1:${server.address().port}`,
    stop: () => server.close().closeAllConnections(),
  };
}

async function forward(port, request, response, faults) {
  const { method, url: path, headers } = request;
  const asset = process.env.CONSOLE_ASSETS && path.match(/^\/console\/assets\/(app\.(js|css))$/);
  if (asset) {
    response.setHeader("Content-Type", asset[2] === "js" ? "text/javascript" : "text/css");
    return response.end(readFileSync(join(process.env.CONSOLE_ASSETS, asset[1])));
  }
  const sent = await buffer(request);
  const outgoing = http.request({ host: "127.0.0.1", port, method, path, headers, agent: false });
  outgoing.on("error", () => response.destroy());
  const [answer] = await once(outgoing.end(sent), "response");
  const body = await buffer(answer);
  try {
    const plain = answer.headers["content-encoding"] === "gzip" ? gunzipSync(body) : body;
    if (path.startsWith("/api/")) checkExchange(request, sent, answer, plain);
  } catch (error) {
    faults.add(`${method} ${path}: ${error.message}`);
  }
  response.writeHead(answer.statusCode, answer.headers).end(body);
}

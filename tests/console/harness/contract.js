// Holds requests and answers against console/openapi.yaml. The file lets later releases add fields,
// but here a field that it does not describe is a fault.
import Ajv from "ajv/dist/2020.js";
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { parse } from "yaml";

const file = parse(readFileSync(new URL("../../../console/openapi.yaml", import.meta.url), "utf8"));
const forBodies = new Ajv({ allowUnionTypes: true });
const forQueries = new Ajv({ coerceTypes: true });

const operations = Object.entries(tighten(file.paths)).flatMap(([path, methods]) =>
  Object.entries(methods).map(([method, operation]) => ({
    ...operation,
    pattern: new RegExp(`^${method.toUpperCase()} /api/v1${path.replace(/\{\w+\}/g, "[^/]+")}$`),
    query: querySchema(operation.parameters ?? []),
  })),
);
const unanswered = new Set(operations.map((operation) => operation.operationId));

export const unansweredOperations = () => [...unanswered];

/** Throws if the file does not describe this exchange. */
export function checkExchange(request, requestBody, answer, answerBody) {
  const { pathname, searchParams } = new URL(request.url, "http://localhost");
  const operation = operations.find(({ pattern }) => pattern.test(`${request.method} ${pathname}`));
  assert(operation, "there is no such operation");
  validate(forQueries, operation.query, Object.fromEntries(searchParams), "query");
  checkBody(operation.requestBody, request, requestBody, "request");

  const status = answer.statusCode;
  const described = operation.responses[status] ?? (status >= 400 && operation.responses.default);
  assert(described, `the status ${status} is not described`);
  checkBody(described, answer, answerBody, "answer");
  if (status < 300) unanswered.delete(operation.operationId);
}

function checkBody(described, { headers }, body, name) {
  if (!described?.content) return assert.equal(body.length, 0, `the ${name} has a body`);
  const content = described.content[headers["content-type"]?.split(";")[0]];
  assert(content, `the ${name} has the type ${headers["content-type"]}`);
  validate(forBodies, content.schema, JSON.parse(body), name);
}

function validate(ajv, schema, value, name) {
  if (ajv.validate(schema, value)) return;
  const [{ instancePath, message, params }] = ajv.errors;
  assert.fail(`${name}${instancePath} ${message} ${JSON.stringify(params)}`);
}

/** Resolves references, and closes every object. */
function tighten(node) {
  if (Array.isArray(node)) return node.map(tighten);
  if (node === null || typeof node !== "object") return node;
  if (node.$ref)
    return tighten(
      node.$ref
        .split("/")
        .slice(1)
        .reduce((at, key) => at[key], file),
    );
  const copy = Object.fromEntries(
    Object.entries(node).map(([key, value]) => [key, tighten(value)]),
  );
  return node.properties ? { additionalProperties: false, ...copy } : copy;
}

function querySchema(parameters) {
  const inQuery = parameters.filter((parameter) => parameter.in === "query");
  return {
    type: "object",
    properties: Object.fromEntries(inQuery.map(({ name, schema }) => [name, schema])),
    required: inQuery.filter(({ required }) => required).map(({ name }) => name),
    additionalProperties: false,
  };
}

// Sends requests to /api/v1. Paths, parameters, bodies and answers are typed by the OpenAPI file.
import { BASE, encodeName, queryString, type Query } from "../lib/address";
import { Store } from "../lib/store";
import type { Error as ErrorBody, paths } from "./types";

const TIMEOUT_MS = 45_000;

type Method = "get" | "post" | "put" | "patch" | "delete";
type Json<T> = { content: { "application/json": T } };

export type Path<M extends Method> = {
  [P in keyof paths]: paths[P][M] extends object ? P : never;
}[keyof paths];

export type Input<Operation> = (Operation extends { parameters: { path: infer P } } ? P : unknown) &
  (Operation extends { parameters: { query?: infer Q } } ? { query?: Q } : unknown) &
  (Operation extends { requestBody: Json<infer B> } ? { body: B } : unknown);

export type Answer<Operation> = Operation extends {
  responses: { 200: Json<infer A> } | { 201: Json<infer A> };
}
  ? A
  : undefined;

export class ApiError extends Error {
  /** `status` is 0 if no answer came. */
  constructor(
    readonly status: number,
    readonly body: ErrorBody,
  ) {
    super(body.message);
  }

  /** Whether the same request may succeed later. */
  get isTemporary() {
    return this.status === 0 || this.status === 429 || this.status >= 500;
  }
}

/** Set when the server asks to sign in, and cleared by signing in. */
export const mustSignIn = new Store(false);

/** Throws nothing but `ApiError`. */
export async function request<M extends Method, P extends Path<M>>(
  method: M,
  path: P,
  input: Input<paths[P][M]>,
  signal?: AbortSignal,
): Promise<Answer<paths[P][M]>> {
  const { name = "", query, body } = input as { name?: string; query?: Query; body?: unknown };
  const limit = new AbortController();
  const abort = () => limit.abort();
  const timer = setTimeout(abort, TIMEOUT_MS);
  signal?.addEventListener("abort", abort);
  try {
    signal?.throwIfAborted();
    const url = `${BASE}/api/v1${path.replace("{name}", encodeName(name))}${queryString(query)}`;
    const response = await fetch(url, {
      method: method.toUpperCase(),
      headers: body === undefined ? {} : { "Content-Type": "application/json" },
      body: JSON.stringify(body),
      cache: "no-store",
      signal: limit.signal,
    });
    if (response.status === 401) mustSignIn.set(true);
    if (!response.ok) throw await errorOf(response);
    return await (response.status === 204 ? undefined : response.json());
  } catch (error) {
    if (error instanceof ApiError) throw error;
    const doubt = method === "get" ? "" : " The request may or may not have been carried out.";
    throw new ApiError(0, {
      error: "NO_ANSWER",
      message: `The console's node does not answer.${doubt}`,
    });
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener("abort", abort);
  }
}

/** A proxy in front of the node may answer with something other than JSON. */
async function errorOf(response: Response): Promise<ApiError> {
  const body = await response.json().catch(() => null);
  const other = { error: "HTTP", message: `The server answered with status ${response.status}.` };
  return new ApiError(response.status, typeof body?.message === "string" ? body : other);
}

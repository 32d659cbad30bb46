// Keeps the answer to a GET request current: one request at a time, and none while the tab is
// hidden. After a temporary failure the last answer stays, beside the error.
import { useEffect, useState } from "preact/hooks";
import { Store, useStore } from "../lib/store";
import { sleep, tabVisible } from "../lib/wait";
import { request, type Answer, type ApiError, type Input, type Path } from "./client";
import type { paths } from "./types";

export interface Resource<T> {
  data?: T;
  /** When `data` arrived. */
  timeMs?: number;
  error?: ApiError;
  /** Whether `data` still belongs to the previous input, such as another filter. */
  isReplacing: boolean;
}

const INTERVAL_MS = 3000;
const reloads = new Store(0);

/** Makes every resource on the page ask again now. */
export const reloadAll = () => reloads.set(reloads.value + 1);

/** With `once`, it stops asking after the first success. */
export function useResource<P extends Path<"get">>(
  path: P,
  input: Input<paths[P]["get"]>,
  intervalMs: number | "once" = INTERVAL_MS,
): Resource<Answer<paths[P]["get"]>> {
  type State = Omit<Resource<Answer<paths[P]["get"]>>, "isReplacing"> & { key: string };
  const key = JSON.stringify([path, input]);
  const [state, setState] = useState<State>({ key });
  const reload = useStore(reloads);

  async function poll(signal: AbortSignal) {
    while (!signal.aborted) {
      try {
        const data = await request("get", path, input, signal);
        if (!signal.aborted) setState({ key, data, timeMs: Date.now() });
        if (intervalMs === "once") return;
      } catch (thrown) {
        if (signal.aborted) return;
        const error = thrown as ApiError;
        setState((old) => ({ ...(error.isTemporary && old.key === key && old), key, error }));
      }
      await sleep(intervalMs === "once" ? INTERVAL_MS : intervalMs, signal);
      await tabVisible(signal);
    }
  }

  useEffect(() => {
    const polling = new AbortController();
    void poll(polling.signal);
    return () => polling.abort();
  }, [key, reload]);

  return { ...state, isReplacing: state.key !== key };
}

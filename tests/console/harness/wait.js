// Waiting for a condition. The limit only ends a test that would hang: no test asserts speed.
import { setTimeout as sleep } from "node:timers/promises";

export const LIMIT_MS = Number(process.env.CONSOLE_LIMIT_MS ?? 120_000);

/** Repeats `attempt` until it does not throw, and returns its result. */
export async function eventually(attempt) {
  const deadline = performance.now() + LIMIT_MS;
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (performance.now() > deadline) throw error;
    }
    await sleep(100);
  }
}

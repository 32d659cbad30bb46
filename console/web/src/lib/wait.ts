// The pauses of loops that ask the server. Each one ends early when its signal is aborted.

export function sleep(ms: number, signal: AbortSignal): Promise<void> {
  return until(signal, (done) => {
    const timer = setTimeout(done, ms);
    return () => clearTimeout(timer);
  });
}

export async function tabVisible(signal: AbortSignal): Promise<void> {
  if (!document.hidden) return;
  await until(signal, (done) => {
    document.addEventListener("visibilitychange", done);
    return () => document.removeEventListener("visibilitychange", done);
  });
}

function until(signal: AbortSignal, start: (done: () => void) => () => void): Promise<void> {
  return new Promise((resolve) => {
    if (signal.aborted) return resolve();
    const cancel = start(done);
    signal.addEventListener("abort", done);
    function done() {
      cancel();
      signal.removeEventListener("abort", done);
      resolve();
    }
  });
}

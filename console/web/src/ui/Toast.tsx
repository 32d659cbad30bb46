// A short message at the bottom of the window, which screen readers announce too.
import { useLayoutEffect } from "preact/hooks";
import { visible } from "../lib/content";
import { Store, useStore } from "../lib/store";

const SHOWN_MS = 8000;
const message = new Store("");
let timer = 0;

export function toast(text: string) {
  message.set(text);
  clearTimeout(timer);
  timer = window.setTimeout(() => message.set(""), SHOWN_MS);
}

export function Toast() {
  const text = useStore(message);
  // The next person who signs in must not see it.
  useLayoutEffect(() => () => message.set(""), []);
  return (
    <div class="toast" role="status">
      {text && <p>{visible(text)}</p>}
    </div>
  );
}

// Text from clients and from the server. It is never markup, and it cannot hide characters.
import { INVISIBLE, INVISIBLE_IN_BLOCK, visible } from "../lib/content";

/** Beyond this, marks are plain text, because each highlighted one costs an element. */
const PARTS_MAX = 200;

/** With `block`, line feeds and tabs keep their effect. */
export function Text({ of, block }: { of: string; block?: boolean }) {
  if (of === "") return <i class="muted">empty</i>;
  const pattern = block ? INVISIBLE_IN_BLOCK : INVISIBLE;
  const parts = of.split(pattern, PARTS_MAX);
  if (parts.length === PARTS_MAX) return <bdi dir="ltr">{visible(of, pattern)}</bdi>;
  return (
    <bdi dir="ltr">
      {parts.map((part, index) => (index % 2 ? <span class="escape">{visible(part)}</span> : part))}
    </bdi>
  );
}

/** A remedy or an advice, in which backticks enclose commands and settings. */
export function Advice({ of }: { of: string }) {
  const parts = visible(of).split(/`([^`]+)`/);
  return (
    <p class="advice">{parts.map((part, index) => (index % 2 ? <code>{part}</code> : part))}</p>
  );
}

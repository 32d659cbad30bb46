// Links within the console. They load no new document, unless a key asks for a new tab or window.
import type { ComponentChildren } from "preact";
import type { TopicPartitions } from "../api/types";
import { navigate, pathTo } from "../lib/address";
import { ranges, UNKNOWN } from "../lib/format";
import { Text } from "./Text";

interface Props {
  to: string;
  current?: boolean;
  label?: string;
  children: ComponentChildren;
}

export function Link({ to, current, label, children }: Props) {
  function follow(event: MouseEvent) {
    if (event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
    event.preventDefault();
    navigate(to);
  }
  return (
    <a href={to} aria-current={current ? "page" : undefined} aria-label={label} onClick={follow}>
      {children}
    </a>
  );
}

export function TopicLink({ name }: { name: string }) {
  return (
    <Link to={pathTo("topics", name)}>
      <Text of={name} />
    </Link>
  );
}

export function GroupLink({ id }: { id: string }) {
  return (
    <Link to={pathTo("groups", id)}>
      <Text of={id} />
    </Link>
  );
}

export function PartitionLinks({ of }: { of: TopicPartitions[] }) {
  if (of.length === 0) return <>{UNKNOWN}</>;
  return (
    <ul>
      {of.map(({ topic, partitions }) => (
        <li key={topic} class="inline">
          <TopicLink name={topic} />
          <div class="muted">{ranges(partitions)}</div>
        </li>
      ))}
    </ul>
  );
}

// The parts from which pages are laid out: header, tabs, cards and figures.
import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import { visible } from "../lib/content";
import { Link } from "./Link";
import type { Tone } from "./marks";
import { Text } from "./Text";

interface HeaderProps {
  title: string;
  parent?: ComponentChildren;
  badges?: ComponentChildren;
  /** The actions. */
  children?: ComponentChildren;
}

export function PageHeader({ title, parent, badges, children }: HeaderProps) {
  useEffect(() => {
    document.title = `${visible(title)} · Chronik`;
  }, [title]);
  return (
    <div class="page-header">
      <div class="inline">
        {parent && <div class="parent">{parent}</div>}
        <h1>
          <Text of={title} />
        </h1>
        {badges}
      </div>
      {children && <div class="inline">{children}</div>}
    </div>
  );
}

interface TabsProps {
  label: string;
  /** The label of each tab by its name. */
  tabs: Record<string, string>;
  current: string;
  pathOf: (name: string) => string;
}

export function Tabs({ label, tabs, current, pathOf }: TabsProps) {
  return (
    <nav class="tabs" aria-label={label}>
      {Object.entries(tabs).map(([name, text]) => (
        <Link key={name} to={pathOf(name)} current={name === current}>
          {text}
        </Link>
      ))}
    </nav>
  );
}

interface CardProps {
  title?: string;
  aside?: ComponentChildren;
  children: ComponentChildren;
}

export function Card({ title, aside, children }: CardProps) {
  return (
    <section class="card" aria-label={title}>
      {title && (
        <div class="card-header">
          <h2>{title}</h2>
          {aside}
        </div>
      )}
      {children}
    </section>
  );
}

/** One entry of a `dl` with the class `figures`. */
export function Figure({
  label,
  value,
  tone,
}: {
  label: string;
  value: string;
  tone?: Tone | false;
}) {
  return (
    <div class={tone || undefined}>
      <dt>{label}</dt>
      <dd>{visible(value)}</dd>
    </div>
  );
}

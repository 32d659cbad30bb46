// What a view shows when its data is on its way, missing, incomplete or old.
import type { ComponentChildren } from "preact";
import type { ApiError } from "../api/client";
import { reloadAll, type Resource } from "../api/resource";
import { visible } from "../lib/content";
import { clock } from "../lib/format";
import type { Tone } from "./marks";

interface LoadedProps<T> {
  resource: Resource<T>;
  /** Completes "Loading …". */
  what: string;
  /** Notes that the page shows elsewhere. */
  shownNotes?: string[];
  children: (data: T) => ComponentChildren;
}

export function Loaded<T extends object>({ resource, what, shownNotes, children }: LoadedProps<T>) {
  const { data, error, timeMs = 0 } = resource;
  if (!data) return error ? <Failed error={error} what={what} /> : <Loading what={what} />;
  const { notes = [] } = data as { notes?: string[] };
  return (
    <>
      {error && (
        <Notice tone="warning" text={`This is old data, from ${clock(timeMs)}. ${error.message}`} />
      )}
      <Notes notes={notes.filter((note) => !shownNotes?.includes(note))} />
      {children(data)}
    </>
  );
}

export function Loading({ what }: { what: string }) {
  return (
    <div class="state loading" role="status">
      <span class="spinner" />
      Loading {what}…
    </div>
  );
}

export function Empty({ title, children }: { title: string; children?: ComponentChildren }) {
  return (
    <div class="state">
      <strong>{title}</strong>
      {children && <div>{children}</div>}
    </div>
  );
}

/** For an empty list whose notes say that something is missing. */
export function NoneFound({ what }: { what: string }) {
  return <Empty title={`The ${what} cannot be listed now`}>The nodes that answer have none.</Empty>;
}

export function Notice({ tone = "neutral", text }: { tone?: Tone; text: string }) {
  return (
    <p class={`notice ${tone}`} role={tone === "critical" ? "alert" : "status"}>
      {visible(text)}
    </p>
  );
}

export function Notes({ notes }: { notes: string[] }) {
  return (
    <>
      {notes.map((note) => (
        <Notice text={note} />
      ))}
    </>
  );
}

function Failed({ error, what }: { error: ApiError; what: string }) {
  const titles: Record<number, string> = { 403: `You may not see ${what}`, 404: "Not found" };
  return (
    <div class="state" role="alert">
      <strong>{titles[error.status] ?? `Could not load ${what}`}</strong>
      <div>{visible(error.message)}</div>
      {error.isTemporary && <button onClick={reloadAll}>Try again</button>}
    </div>
  );
}

// A list that the server filters and pages. The filter and the page are in the address.
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Resource } from "../api/resource";
import { setQuery, useQuery } from "../lib/address";
import { count } from "../lib/format";
import { Empty, Loaded, NoneFound } from "./states";
import { Table, type TableProps } from "./Table";

export const PER_PAGE = 50;
const TYPING_PAUSE_MS = 250;

export function usePage() {
  const page = Number(useQuery().get("page"));
  return { page: Number.isSafeInteger(page) && page > 1 ? page : 1, per_page: PER_PAGE };
}

export function useListQuery() {
  return { ...usePage(), filter: useQuery().get("filter") ?? undefined };
}

interface Page<T> {
  items: T[];
  total: number;
  notes: string[];
}

interface Props<T> extends TableProps<T> {
  resource: Resource<Page<T>>;
  shownNotes?: string[];
  empty: ComponentChildren;
  /** Each node knows only some of the items. */
  isSpread?: boolean;
}

/** `label` names the items in the plural, as it would stand within a sentence. */
export function List<T>({ resource, shownNotes, empty, isSpread, ...table }: Props<T>) {
  const { page, filter } = useListQuery();
  const turn = (to: number) => setQuery({ page: to > 1 ? to : undefined });
  function content({ items, total, notes }: Page<T>) {
    if (total === 0 && isSpread && notes.length > 0) return <NoneFound what={table.label} />;
    if (total === 0) return filter ? <Empty title={`No ${table.label} match the filter`} /> : empty;
    if (items.length === 0) {
      return (
        <Empty title="The list ends before this page">
          <button onClick={() => turn(1)}>Go to the first page</button>
        </Empty>
      );
    }
    return (
      <>
        <Table {...table} rows={items} />
        <Pager page={page} total={total} onTurn={turn} />
      </>
    );
  }
  return (
    <div aria-busy={resource.isReplacing}>
      <Loaded resource={resource} what={`the ${table.label}`} shownNotes={shownNotes}>
        {content}
      </Loaded>
    </div>
  );
}

export function Pager({
  page,
  total,
  onTurn,
}: {
  page: number;
  total: number;
  onTurn: (page: number) => void;
}) {
  if (total <= PER_PAGE) return null;
  const last = Math.min(total, page * PER_PAGE);
  // A button with `disabled` would lose the focus on the last page.
  const button = (label: string, to: number, exists: boolean) => (
    <button type="button" aria-disabled={!exists} onClick={() => exists && onTurn(to)}>
      {label}
    </button>
  );
  return (
    <div class="pager">
      <span>
        {count((page - 1) * PER_PAGE + 1)}–{count(last)} of {count(total)}
      </span>
      {button("Previous", page - 1, page > 1)}
      {button("Next", page + 1, last < total)}
    </div>
  );
}

export function FilterBar({ label, children }: { label: string; children?: ComponentChildren }) {
  const { filter = "" } = useListQuery();
  const [typed, setTyped] = useState<string | null>(null);
  const timer = useRef(0);
  useLayoutEffect(() => () => clearTimeout(timer.current), []);
  function type(text: string) {
    setTyped(text);
    clearTimeout(timer.current);
    timer.current = window.setTimeout(() => {
      setQuery({ filter: text, page: undefined }, { replace: true });
      setTyped(null);
    }, TYPING_PAUSE_MS);
  }
  return (
    <div class="toolbar">
      <input
        type="search"
        aria-label={label}
        placeholder={label}
        aria-keyshortcuts="/"
        value={typed ?? filter}
        onInput={(event) => type(event.currentTarget.value)}
      />
      {children}
    </div>
  );
}

/** A checkbox for a parameter of the address. */
export function Switch({ name, label }: { name: string; label: string }) {
  const isOn = useQuery().get(name) === "true";
  return (
    <label class="inline">
      <input
        type="checkbox"
        checked={isOn}
        onChange={() => setQuery({ [name]: !isOn || undefined, page: undefined })}
      />
      {label}
    </label>
  );
}

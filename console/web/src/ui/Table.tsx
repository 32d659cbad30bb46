// A table from a list of columns. On a narrow screen each row becomes a block of labelled values.
import type { ComponentChildren } from "preact";
import { setQuery } from "../lib/address";

export interface Column<T> {
  title: string;
  cell: (row: T) => ComponentChildren;
  /** On a narrow screen, `name` heads the row and `long` takes its whole width. */
  kind?: "name" | "long" | "number" | "actions";
  /** The value of the parameter `sort` that orders by this column. */
  sort?: string;
}

export interface TableProps<T> {
  label: string;
  columns: Column<T>[];
  rowKey: (row: T) => string | number;
  sort?: string;
}

export function Table<T>({ label, columns, rows, rowKey, sort }: TableProps<T> & { rows: T[] }) {
  return (
    <div class="table">
      <table aria-label={label}>
        <thead>
          <tr>
            {columns.map((column) => (
              <Heading column={column} sort={sort} />
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={rowKey(row)}>
              {columns.map(({ title, kind, cell }) => (
                <td class={kind} data-title={title}>
                  {cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

function Heading<T>({ column, sort }: { column: Column<T>; sort?: string }) {
  if (!column.sort)
    return (
      <th class={column.kind}>
        <span class={column.kind === "actions" ? "unseen" : undefined}>{column.title}</span>
      </th>
    );
  const direction = sort === "name" ? "ascending" : "descending";
  return (
    <th class={column.kind} aria-sort={column.sort === sort ? direction : "none"}>
      <button onClick={() => setQuery({ sort: column.sort, page: undefined })}>
        {column.title}
      </button>
    </th>
  );
}

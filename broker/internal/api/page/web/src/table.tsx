// Tables with sorting, selection and pages.

import type { ComponentChildren } from "preact";
import { Button } from "./controls";

export interface Column<T> {
  title: string;
  cell: (row: T) => ComponentChildren;
  sort?: string; // the API field to sort by when the title is clicked
  ascending?: boolean; // the first click sorts upwards
  number?: boolean;
  long?: boolean; // holds text of any length, which may break anywhere
  wide?: boolean; // shown only on wide screens
  medium?: boolean; // hidden on phones
}

const classOf = <T,>(c: Column<T>): string | undefined =>
  [c.number && "number", c.long && "long", c.wide && "wide", c.medium && "medium"].filter(Boolean).join(" ") ||
  undefined;

export interface Sorting {
  by: string;
  reverse: boolean;
  change: (by: string, reverse: boolean) => void;
}

export interface Selection<T> {
  has: (row: T) => boolean;
  set: (rows: T[], selected: boolean) => void;
  name: (row: T) => string;
}

interface TableProps<T> {
  label: string;
  columns: Column<T>[];
  rows: T[];
  rowKey: (row: T) => string;
  sorting?: Sorting;
  selection?: Selection<T>;
  busy?: boolean;
}

/** Table is a list. Its first column names the row. */
export function Table<T>({ label, columns, rows, rowKey, sorting, selection, busy }: TableProps<T>) {
  return (
    <div class="scroll">
      <table aria-label={label} aria-busy={busy}>
        <thead>
          <tr>
            {selection && (
              <th class="pick">
                <input
                  type="checkbox"
                  aria-label="Select all on this page"
                  checked={rows.length > 0 && rows.every(selection.has)}
                  onChange={(e) => selection.set(rows, e.currentTarget.checked)}
                />
              </th>
            )}
            {columns.map((c) => (
              <Heading key={c.title} column={c} sorting={sorting} />
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={rowKey(row)} class={selection?.has(row) ? "selected" : undefined}>
              {selection && (
                <td class="pick">
                  <input
                    type="checkbox"
                    aria-label={`Select ${selection.name(row)}`}
                    checked={selection.has(row)}
                    onChange={(e) => selection.set([row], e.currentTarget.checked)}
                  />
                </td>
              )}
              {columns.map((c, i) => {
                const look = classOf(c);
                return i === 0 ? (
                  <th key={c.title} scope="row" class={look}>
                    {c.cell(row)}
                  </th>
                ) : (
                  <td key={c.title} class={look} data-title={c.title}>
                    {c.cell(row)}
                  </td>
                );
              })}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

function Heading<T>({ column, sorting }: { column: Column<T>; sorting?: Sorting }) {
  const look = classOf(column);
  if (!column.sort || !sorting) {
    return (
      <th scope="col" class={look}>
        {column.title}
      </th>
    );
  }
  const by = column.sort;
  const active = sorting.by === by;
  const upwards = active ? !sorting.reverse : undefined;
  return (
    <th scope="col" class={look} aria-sort={upwards === undefined ? undefined : upwards ? "ascending" : "descending"}>
      <Button class="sort" onClick={() => sorting.change(by, active ? !sorting.reverse : !column.ascending)}>
        {column.title}
        <span aria-hidden="true">{upwards === undefined ? "" : upwards ? " ↑" : " ↓"}</span>
      </Button>
    </th>
  );
}

export function Pager({ page, pages, go }: { page: number; pages: number; go: (page: number) => void }) {
  if (pages < 2) return null;
  return (
    <nav class="pager" aria-label="Pages of the list">
      <Button disabled={page <= 1} onClick={() => go(page - 1)}>
        Previous
      </Button>
      <span>
        Page {page} of {pages}
      </span>
      <Button disabled={page >= pages} onClick={() => go(page + 1)}>
        Next
      </Button>
    </nav>
  );
}

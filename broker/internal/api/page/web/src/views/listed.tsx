import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { call } from "../api";
import { Confirm } from "../consent";
import { Button, Search } from "../controls";
import type { Poll } from "../poll";
import { type Column, Table } from "../table";
import { Gone, Loaded, Section } from "../ui";

/** fewRows is the number of rows that a reader takes in without a filter. */
const fewRows = 10;

/** Listed is a list with a button that adds an item. A long list has a filter, which searches the rows' keys. */
export function Listed<T>({
  poll,
  title,
  columns,
  rowKey,
  add,
  create,
  empty = <Gone />,
  only,
}: {
  poll: Poll<T[]>;
  title: string;
  columns: Column<T>[];
  rowKey: (row: T) => string;
  add: string;
  create?: () => void; // undefined if the user may not add items
  empty?: ComponentChildren;
  only?: (row: T) => boolean; // selects the rows
}) {
  const [filter, setFilter] = useState("");
  const matches = (row: T) => rowKey(row).toLowerCase().includes(filter.toLowerCase());
  return (
    <Section title={title} actions={create && <Button onClick={create}>{add}</Button>}>
      <Loaded poll={poll}>
        {(all) => {
          const rows = only ? all.filter(only) : all;
          if (rows.length === 0) return empty;
          const label = `Filter the ${title.toLowerCase()}`;
          return (
            <>
              {(filter || rows.length > fewRows) && (
                <div class="bar">
                  <Search placeholder="Filter by name" aria-label={label} value={filter} set={setFilter} />
                </div>
              )}
              <Table label={title} columns={columns} rows={rows.filter(matches)} rowKey={rowKey} />
            </>
          );
        }}
      </Loaded>
    </Section>
  );
}

/** Scope holds the names in the address of one object. It is empty for a whole list. */
export interface Scope {
  vhost?: string;
  name?: string;
}

/** within reports whether a scope includes an object. */
export const within = (scope: Scope, of: Scope): boolean =>
  (scope.vhost ?? of.vhost) === of.vhost && (scope.name ?? of.name) === of.name;

export interface Removal {
  title: string;
  text: string;
  path: string;
  dryRun?: boolean; // the broker has a dry run for this deletion
}

export function Remove({ removal: r, close }: { removal: Removal; close: () => void }) {
  return (
    <Confirm
      title={r.title}
      submit="Delete"
      changes={r.dryRun ? [["DELETE", r.path]] : []}
      close={close}
      done="Deleted."
      action={async () => {
        await call("DELETE", r.path);
      }}
    >
      <p>{r.text}</p>
    </Confirm>
  );
}

export const Buttons = ({ edit, remove, name }: { edit: () => void; remove?: () => void; name: string }) => (
  <span class="actions">
    <Button class="link" aria-label={`Change ${name}`} onClick={edit}>
      Change
    </Button>
    {remove && (
      <Button class="link" aria-label={`Delete ${name}`} onClick={remove}>
        Delete
      </Button>
    )}
  </span>
);

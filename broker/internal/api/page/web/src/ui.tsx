// Small parts that show data.
import type { ComponentChildren } from "preact";
import { useId } from "preact/hooks";
import { clock, moment, value } from "./format";
import { isTable } from "./json";
import type { Poll } from "./poll";
import { link } from "./route";
import type { Table as Fields } from "./types";

export function Empty({ title, children }: { title: string; children?: ComponentChildren }) {
  return (
    <div class="empty">
      <strong>{title}</strong>
      {children && <p>{children}</p>}
    </div>
  );
}

export const Gone = ({ children }: { children?: ComponentChildren }) => (
  <Empty title="This does not exist, or was deleted.">{children}</Empty>
);

/** Crumb leads from one object back to its list. */
export const Crumb = ({ to, title }: { to: string; title: string }) => (
  <nav aria-label="You are here" class="crumbs">
    <a href={link([to])}>{title}</a>
  </nav>
);

/** Loaded shows a poll's data, or the reason why there is none. */
export function Loaded<T>({
  poll,
  gone,
  children,
}: {
  poll: Poll<T>;
  gone?: ComponentChildren;
  children: (data: T) => ComponentChildren;
}) {
  if (poll.data !== undefined) {
    return (
      <>
        {poll.failure && poll.at !== undefined && (
          <p class="notice" role="status">
            This is from {clock(poll.at)}: {poll.failure.message}
          </p>
        )}
        {poll.missing && (
          <p class="notice" role="status">
            This may be incomplete, because there is no answer from {poll.missing}.
          </p>
        )}
        {children(poll.data)}
      </>
    );
  }
  if (!poll.failure) return <p class="muted">Loading…</p>;
  if (poll.failure.status === 404) return <Gone>{gone}</Gone>;
  return <Empty title="This can't be shown.">{poll.failure.message}</Empty>;
}

export type Tone = "bad" | "warn" | "good" | "plain";

export function Badge({
  tone = "plain",
  title,
  children,
}: {
  tone?: Tone;
  title?: string;
  children: ComponentChildren;
}) {
  return (
    <span class={`badge ${tone}`} title={title}>
      {children}
    </span>
  );
}

/** List shows name/value pairs. */
export function List({ items }: { items: [name: string, value: ComponentChildren][] }) {
  return (
    <dl>
      {items
        .filter(([, v]) => v !== undefined && v !== null && v !== "" && v !== false)
        .map(([name, v]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{v}</dd>
          </div>
        ))}
    </dl>
  );
}

/** Arguments shows an AMQP table. */
export function Arguments({
  table,
  types,
  none = "none",
}: {
  table: Fields | undefined;
  types?: unknown;
  none?: string;
}) {
  const typeOf = (name: string) => (isTable(types) && Object.hasOwn(types, name) ? types[name] : undefined);
  const fields = Object.entries(table ?? {});
  if (fields.length === 0) return <span class="muted">{none}</span>;
  return (
    <ul class="arguments">
      {fields.map(([name, v]) => (
        <li key={name}>
          <span class="muted">{name}</span>{" "}
          {isTable(v) ? <Arguments table={v} types={typeOf(name)} none="empty" /> : <code>{value(v)}</code>}
          <Type of={v} type={typeOf(name)} />
        </li>
      ))}
    </ul>
  );
}

/** Type names a value's type where JSON doesn't tell it, and shows the date of a timestamp. */
function Type({ of, type }: { of: unknown; type: unknown }) {
  if (typeof type !== "string") return null;
  const [name] = type.split(" "); // The exact number may follow.
  const isDate = name === "timestamp" && typeof of === "number" && of >= 0 && of < year10000;
  return <span class="muted"> {isDate ? `timestamp, ${moment(of * 1000)}` : name}</span>;
}

const year10000 = 253_402_300_800; // in seconds since 1970

export function Section({
  title,
  actions,
  children,
}: {
  title: string;
  actions?: ComponentChildren;
  children: ComponentChildren;
}) {
  const id = useId();
  return (
    <section aria-labelledby={id} class="card">
      <header>
        <h2 id={id}>{title}</h2>
        {actions}
      </header>
      {children}
    </section>
  );
}

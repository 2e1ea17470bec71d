import { useState } from "preact/hooks";
import { at, call, type Rights } from "../api";
import { useApp } from "../app";
import { Confirm } from "../consent";
import { Button } from "../controls";
import { count, plural, quoted } from "../format";
import { usePoll } from "../poll";
import { amend, link, type Route } from "../route";
import type { Column } from "../table";
import type { Queue, Vhost } from "../types";
import { Badge, Empty } from "../ui";
import { NeedsAttention, Reasons } from "./attention";
import { ColumnChooser, delayedColumn, useColumns } from "./columns";
import { NewQueue } from "./declare";
import { Overview } from "./overview";
import { NameFilter, Paged, usePages } from "./paged";

/** basics lists the API fields that the list needs whatever columns it shows. */
const basics = "name,vhost,type,attention,consumers,messages,messages_ready,messages_unacknowledged,messages_delayed";

export const keyOf = (q: Queue) => `${q.vhost}\n${q.name}`;

const nameColumn: Column<Queue> = {
  title: "Queue",
  sort: "name",
  ascending: true,
  cell: (q) => (
    <span class="name">
      <a href={link(["queues", q.vhost, q.name])}>{q.name}</a>
      {q.vhost !== "/" && <span class="muted"> in {q.vhost}</span>}
      <span class="badges">
        {q.type === "stream" && <Badge>stream</Badge>}
        <Reasons queue={q} />
      </span>
    </span>
  ),
};

/** purgeColumn offers to purge each queue that has ready messages. */
const purgeColumn = (rights: Rights, purge: (q: Queue) => void): Column<Queue> => ({
  title: "Actions",
  number: true,
  wide: true,
  cell: (q) =>
    q.messages_ready > 0 &&
    q.type !== "stream" &&
    rights.may("read", q.vhost, q.name) && (
      <Button class="link" aria-label={`Purge ${q.name}`} onClick={() => purge(q)}>
        Purge
      </Button>
    ),
});

export function Queues({ route: { query } }: { route: Route }) {
  const { rights } = useApp();
  const [selected, select] = useState<Map<string, Queue>>(new Map());
  const [dialog, open] = useState<"purge" | "delete" | "new">();
  const [purged, purge] = useState<Queue>();
  const shown = useColumns();
  const vhost = query.get("vhost") ?? "";
  const queues = usePages<Queue>(vhost ? at`queues/${vhost}` : "queues", query, {
    sort: "attention",
    attention: query.get("attention") ?? "",
    columns: [basics, ...shown.fields].join(","),
  });
  const vhosts = usePoll<Vhost[]>("vhosts?columns=name", 60_000).data ?? [];
  const delays = queues.sort === delayedColumn.sort || queues.data?.items.some((q) => q.messages_delayed > 0);
  const chosen = [...selected.values()];
  const may = (action: "read" | "configure") => chosen.every((q) => rights.may(action, q.vhost, q.name));
  return (
    <>
      <Overview />
      <NeedsAttention />
      <div class="bar">
        <h1>Queues</h1>
        <NameFilter query={query} />
        {vhosts.length > 1 && (
          <select
            aria-label="Virtual host"
            value={vhost}
            onChange={(e) => amend({ vhost: e.currentTarget.value, page: "" }, true)}
          >
            <option value="">All virtual hosts</option>
            {vhosts.map((v) => (
              <option key={v.name} value={v.name} selected={v.name === vhost}>
                {v.name}
              </option>
            ))}
          </select>
        )}
        <label class="check">
          <input
            type="checkbox"
            checked={query.get("attention") === "true"}
            onChange={(e) => amend({ attention: e.currentTarget.checked ? "true" : "", page: "" }, true)}
          />
          Needs attention
        </label>
        <div class="tools">
          <ColumnChooser chosen={shown} />
          {rights.permissions.some((p) => p.configure !== "" && p.configure !== "^$") && (
            <Button onClick={() => open("new")}>New queue</Button>
          )}
        </div>
      </div>
      {chosen.length > 0 && (
        <div class="bar selection" role="status">
          <span>{plural(chosen.length, "queue")} selected</span>
          {may("read") && chosen.every((q) => q.type !== "stream") && (
            <Button onClick={() => open("purge")}>Purge</Button>
          )}
          {may("configure") && (
            <Button class="danger" onClick={() => open("delete")}>
              Delete
            </Button>
          )}
          <Button class="quiet" onClick={() => select(new Map())}>
            Clear the selection
          </Button>
        </div>
      )}
      <Paged
        pages={queues}
        title="Queues"
        columns={[
          nameColumn,
          ...shown.columns.filter((c) => delays || c.title !== delayedColumn.title),
          purgeColumn(rights, purge),
        ]}
        rowKey={keyOf}
        selection={{
          has: (q) => selected.has(keyOf(q)),
          name: (q) => q.name,
          set: (rows, on) => {
            const next = new Map(selected);
            for (const q of rows) on ? next.set(keyOf(q), q) : next.delete(keyOf(q));
            select(next);
          },
        }}
        note={
          queues.sort !== "attention" && (
            <>
              {" · "}
              <Button class="link" onClick={() => amend({ sort: "", reverse: "", page: "" })}>
                Sort by urgency
              </Button>
            </>
          )
        }
        empty={(page) =>
          page.total_count > 0 ? (
            <Empty
              title={query.get("attention") === "true" ? "No queue needs attention." : "No queue has such a name."}
            >
              <Button class="link" onClick={() => amend({ name: "", attention: "", vhost: "", page: "" })}>
                Show all {count(page.total_count)}
              </Button>
            </Empty>
          ) : rights.permissions.length === 0 && !rights.administrates ? (
            <Empty title="You have no access to any virtual host.">An administrator can give you permissions.</Empty>
          ) : (
            <Empty title="There are no queues yet.">
              Clients declare them, or you make one here: <code>mirrormq publish --declare hello 'first message'</code>{" "}
              does both.
            </Empty>
          )
        }
      />
      {dialog === "new" && (
        <NewQueue vhosts={vhosts.map((v) => v.name)} chosen={vhost || undefined} close={() => open(undefined)} />
      )}
      {purged && <RemoveQueues queues={[purged]} purge close={() => purge(undefined)} />}
      {(dialog === "purge" || dialog === "delete") && (
        <RemoveQueues
          queues={chosen}
          purge={dialog === "purge"}
          close={() => open(undefined)}
          done={() => select(new Map())}
        />
      )}
    </>
  );
}

/** RemoveQueues purges or deletes queues, and says what is lost. */
export function RemoveQueues({
  queues,
  purge,
  close,
  done,
}: {
  queues: Queue[];
  purge: boolean;
  close: () => void;
  done?: () => void;
}) {
  const { tell } = useApp();
  const pathOf = (q: Queue) => at`queues/${q.vhost}/${q.name}` + (purge ? "/contents" : "");
  const consumers = queues.reduce((n, q) => n + q.consumers, 0);
  const [only] = queues.length === 1 ? queues : [];
  const which = only ? quoted(only) : plural(queues.length, "queue");
  const [removed] = useState(() => new Set<string>()); // A second attempt leaves these out.
  const left = () => queues.filter((q) => !removed.has(keyOf(q)));
  const remove = async () => {
    const failures: string[] = [];
    for (const q of left()) {
      try {
        await call("DELETE", pathOf(q));
        removed.add(keyOf(q));
      } catch (e) {
        failures.push(`${q.name}: ${e instanceof Error ? e.message : e}`);
      }
    }
    if (failures.length > 0) throw new Error(failures.join("\n"));
    done?.();
    tell(purge ? `Purged ${which}.` : `Deleted ${which}.`);
  };
  return (
    <Confirm
      title={purge ? `Purge ${which}?` : `Delete ${which}?`}
      submit={purge ? (n) => `Remove ${plural(n, "message")}` : `Delete ${queues.length === 1 ? "the queue" : which}`}
      changes={left().map((q) => ["DELETE", pathOf(q)])}
      action={remove}
      close={close}
    >
      <p>
        This can't be undone.{" "}
        {purge
          ? "Messages that consumers hold will stay."
          : consumers > 0 && `It cancels ${plural(consumers, "consumer")}.`}
      </p>
      {queues.length > 1 && (
        <ul class="names">
          {queues.map((q) => (
            <li key={keyOf(q)}>{quoted(q)}</li>
          ))}
        </ul>
      )}
    </Confirm>
  );
}

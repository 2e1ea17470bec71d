// The history of who changed what.
import { Button, Search } from "../controls";
import { moment, plural } from "../format";
import { usePoll } from "../poll";
import { amend, type Route } from "../route";
import { type Column, Table } from "../table";
import { Badge, Empty, Loaded } from "../ui";
import { withBlanks } from "../visible";

interface Change {
  id: number;
  time: string;
  kind: string;
  vhost: string;
  name: string;
  details: string;
  user: string;
  address: string;
  via: string;
  node: string;
}

interface Changes {
  items: Change[];
  more: boolean;
  missed: number;
}

/** reasons names the authors that are no user. */
const reasons: Record<string, string> = {
  expiry: "the broker: it was unused",
  "auto-delete": "the broker: its last consumer left",
  definitions: "the file of definitions",
  broker: "the broker",
};

/** nameOf returns an event's subject. That of a change of the cluster is the request, as JSON. */
const nameOf = ({ kind, name }: Change): string =>
  /^(cluster|broker)\./.test(kind) && name.startsWith("{")
    ? name.replace(/":|,/g, "$& ").replace(/[{}[\]"]/g, "")
    : withBlanks(name);

/** detailsOf turns the pairs key=value into a list. */
const detailsOf = (e: Change): string =>
  e.details.replace(/=("(?:[^"\\]|\\.)*"|\S*)( ?)/g, (_, value, more) => `: ${value}${more && ", "}`);

const noted = (text: string, note: string) => (
  <span class="name">
    <span>{text}</span>
    <small class="muted">{note}</small>
  </span>
);

const columns: Column<Change>[] = [
  {
    title: "When",
    cell: (e) => (
      <time class="unbroken" dateTime={e.time}>
        {moment(e.time)}
      </time>
    ),
  },
  { title: "What", cell: (e) => <Badge tone={/deleted|purged/.test(e.kind) ? "warn" : "plain"}>{e.kind}</Badge> },
  { title: "Name", long: true, cell: (e) => noted(nameOf(e), detailsOf(e)) },
  { title: "Virtual host", medium: true, cell: (e) => e.vhost },
  { title: "By", long: true, cell: (e) => noted(e.user || (reasons[e.via] ?? "another user"), e.address) },
  { title: "Through", long: true, medium: true, cell: (e) => noted(e.via, e.node) },
];

export function Events({ route: { query } }: { route: Route }) {
  const search = query.get("search") ?? "";
  const before = query.get("before") ?? "";
  const vhost = query.get("vhost") ?? "";
  const name = query.get("name") ?? "";
  const wanted = `events?${new URLSearchParams({ search, vhost, name, before, limit: "50" })}`;
  const changes = usePoll<Changes>(wanted, 2000);
  return (
    <>
      <div class="bar">
        <h1>Events</h1>
        <Search
          placeholder="Name, user or action"
          aria-label="Search the events"
          value={search}
          set={(text) => amend({ search: text, before: "" })}
        />
        {vhost && (
          <Button title="Remove this filter" onClick={() => amend({ vhost: "", name: "", before: "" }, true)}>
            Only {name && `“${name}” `}in “{vhost}” ✕
          </Button>
        )}
        <span class="muted">Who changed what. {!before && "New events appear by themselves."}</span>
      </div>
      <Loaded poll={changes}>
        {({ items, more, missed }) => (
          <>
            {items.length > 0 ? (
              <div class="stacked dense">
                <Table
                  label="Events"
                  columns={columns}
                  rows={items}
                  rowKey={(e) => String(e.id)}
                  busy={changes.path !== wanted}
                />
              </div>
            ) : (
              <Empty
                title={
                  search
                    ? "No event has all these words."
                    : vhost
                      ? "There is no such event."
                      : "Nothing has changed yet."
                }
              />
            )}
            <div class="bar">
              {missed > 0 && (
                <span class="muted">The history is bounded, and has forgotten {plural(missed, "event")}.</span>
              )}
              <span class="space" />
              {before && <Button onClick={() => amend({ before: "" }, true)}>Newest</Button>}
              {more && <Button onClick={() => amend({ before: String(items.at(-1)?.id) }, true)}>Older</Button>}
            </div>
          </>
        )}
      </Loaded>
    </>
  );
}

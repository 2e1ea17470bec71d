import { useState } from "preact/hooks";
import { at, call } from "../api";
import { useApp } from "../app";
import { Button } from "../controls";
import { Check } from "../form";
import { count, exchangeName, moment, plural, quoted, rate } from "../format";
import { usePoll } from "../poll";
import { amend, decode, link, type Route } from "../route";
import { type Column, Pager, Table } from "../table";
import type { Link, LinkEnd, Move } from "../types";
import { Badge, Crumb, Empty, Loaded } from "../ui";
import { type Edited, EditLink, hideSecrets, type Parameter } from "./link";
import { Buttons, Listed, type Removal, Remove, within } from "./listed";
import { Moves, Request, StopMove } from "./moves";

const pageSize = 50;

const kinds: Record<string, string> = { exchange: "federated exchange", queue: "federated queue" };

const destinations: Record<string, string> = { move: "the original queues", migration: "this cluster" };

const isDown = (l: Link): boolean => l.state !== "running" && l.state !== "starting";

const keyOf = (l: Link): string => JSON.stringify([l.vhost, l.kind, l.name, l.upstream]);

const titleOf = (l: Link): string => (l.upstream ? `${l.name} from ${l.upstream}` : l.name);

/** localVhost returns the virtual host of an end in this cluster. A shovel's URI without one names "/". */
function localVhost(l: Link, { uri }: LinkEnd): string | undefined {
  if (!uri) return l.vhost;
  const local = /^amqps?:\/\/(?:\/(.*))?$/.exec(uri);
  return local ? decode(local[1] ?? "") || (l.kind === "shovel" ? "/" : l.vhost) : undefined;
}

/** endText describes one end of a link. The fallback stands for an end that names no queue and no exchange. */
function endText(l: Link, end: LinkEnd, fallback: string): string {
  let what = fallback;
  if (end.address) what = `address ${end.address}`;
  else if (end.exchange !== undefined) what = `exchange ${exchangeName(end.exchange)}`;
  else if (end.queue) what = `queue ${end.queue}`;
  const key = end.routing_key ? ` with key ${end.routing_key}` : "";
  const vhost = localVhost(l, end);
  if (vhost === undefined) return `${what}${key} at ${end.uri}`;
  return vhost === (l.vhost || "/") || !vhost ? what + key : `${what}${key} in the virtual host ${vhost}`;
}

const Name = ({ of: l }: { of: Link }) => (
  <span class="name">
    <b>{titleOf(l)}</b>
    {l.vhost !== "/" && l.vhost !== "" && <span class="muted">in {l.vhost}</span>}
    <Badge>{kinds[l.kind] ?? l.kind}</Badge>
    {l.static && <Badge title="from a broker's configuration">static</Badge>}
  </span>
);

function State({ of: l }: { of: Link }) {
  const running = l.state === "running";
  return (
    <span class="stack">
      <span class="badges">
        <Badge tone={running ? "good" : isDown(l) ? "bad" : "warn"} title={l.since && `since ${moment(l.since)}`}>
          {l.state}
        </Badge>
        {running && <Badge>{l.exactly_once ? "exactly once" : "at least once"}</Badge>}
      </span>
      {l.reason && <span class={isDown(l) ? "failure" : "muted"}>{l.reason}</span>}
      {l.last_error && l.last_error !== l.reason && (
        <span class="muted">
          Last error{l.last_error_at && `, ${moment(l.last_error_at)}`}: {l.last_error}
        </span>
      )}
    </span>
  );
}

type Dialogs = { edit: (e: Edited) => void; remove: (r: Removal) => void };

function Actions({ of: l, edit, remove }: Dialogs & { of: Link }) {
  const { rights } = useApp();
  const verb = l.owner ? "Restart" : "Start";
  const mayRestart = rights.makesPolicies || l.owner === rights.user.name;
  const source = l.source.queue ?? "";
  const path = l.static ? at`static-shovels/${l.name}` : at`links/${l.vhost}/${l.kind}/${l.name}`;
  const upstream = l.upstream ? `?${new URLSearchParams({ upstream: l.upstream })}` : "";
  return (
    <span class="actions">
      {l.kind === "migration" && <code>mirrormq migrate</code>}
      {l.kind !== "migration" && (l.owner ? mayRestart && l.kind !== "move" : rights.administrates) && (
        <Request
          text={verb}
          label={`${verb} ${titleOf(l)}`}
          send={() => call("POST", `${path}/restart${upstream}`)}
          said={l.owner ? `“${titleOf(l)}” restarts.` : `“${titleOf(l)}” starts, with your rights.`}
        />
      )}
      {l.kind === "move" && (rights.administrates || rights.may("read", l.vhost, source)) && (
        <StopMove move={{ ...l, queue: source }} />
      )}
      {l.kind === "shovel" && !l.static && rights.makesPolicies && (
        <Buttons
          name={l.name}
          edit={() => edit({ component: "shovel", vhost: l.vhost, name: l.name })}
          remove={() =>
            remove({
              title: `Delete shovel ${quoted(l)}?`,
              text: "The shovel stops. Messages that it has not passed on stay in the source queue.",
              path: at`parameters/shovel/${l.vhost}/${l.name}`,
            })
          }
        />
      )}
    </span>
  );
}

const columns: Column<Link>[] = [
  {
    title: "Link",
    cell: (l) => (
      <span class="stack">
        <Name of={l} />
        <span>
          <span class="muted">from</span>{" "}
          {endText(l, l.source, l.kind === "migration" ? "the old broker" : "its source")}
        </span>
        <span>
          <span class="muted">to</span>{" "}
          {endText(l, l.destination, destinations[l.kind] ?? "each message's own exchange")}
        </span>
      </span>
    ),
  },
  { title: "State", cell: (l) => <State of={l} /> },
  { title: "Rate", number: true, wide: true, cell: (l) => rate(l.state === "running" ? l.rate : undefined) },
  { title: "Passed", number: true, wide: true, cell: (l) => count(l.passed) },
  { title: "Broker", wide: true, cell: (l) => l.node || "–" },
  { title: "User", wide: true, cell: (l) => l.owner || "–" },
];

const upstreamColumns = ({ edit, remove }: Dialogs): Column<Parameter>[] => [
  { title: "Upstream", cell: (p) => p.name },
  { title: "Virtual host", wide: true, cell: (p) => p.vhost },
  { title: "URI", cell: (p) => hideSecrets(p.value?.uri) },
  {
    title: "Actions",
    number: true,
    cell: ({ vhost, name }) => (
      <Buttons
        name={`upstream ${name}`}
        edit={() => edit({ component: "federation-upstream", vhost, name })}
        remove={() =>
          remove({
            title: `Delete upstream ${quoted({ name, vhost })}?`,
            text: "Its links stop. Messages that wait for a federated exchange stay at the upstream.",
            path: at`parameters/federation-upstream/${vhost}/${name}`,
          })
        }
      />
    ),
  },
];

/** Links lists shovels, federation links and moves, those that are down first. An address may name one shovel or upstream. */
export function Links({ route: { path, query } }: { route: Route }) {
  const [, vhost, name] = path;
  const scope = { vhost, name };
  const links = usePoll<Link[]>("links");
  const moves = usePoll<Move[]>("moves");
  const { makesPolicies } = useApp().rights;
  const upstreams = usePoll<Parameter[]>(makesPolicies ? "parameters/federation-upstream" : undefined, 15_000);
  const [edited, edit] = useState<Edited>();
  const [removal, remove] = useState<Removal>();
  const onlyDown = query.get("attention") === "true";
  const actions: Column<Link> = {
    title: "Actions",
    number: true,
    cell: (l) => <Actions of={l} edit={edit} remove={remove} />,
  };
  const list = (known: Link[]) => {
    const all = known.filter((l) => within(scope, { vhost: l.vhost, name: l.upstream ?? l.name }));
    const rows = [...all.filter(isDown), ...(onlyDown ? [] : all.filter((l) => !isDown(l)))];
    if (all.length > 0 && rows.length === 0) return <Empty title="No link needs attention." />;
    if (rows.length === 0) {
      return (
        <Empty title={name ? "No link has this name." : "No links to show."}>
          Shovels and federation pass messages between queues and clusters.
        </Empty>
      );
    }
    const pages = Math.ceil(rows.length / pageSize);
    const page = Math.min(Math.max(Math.floor(Number(query.get("page"))) || 1, 1), pages);
    const shown = rows.slice((page - 1) * pageSize, page * pageSize);
    return (
      <>
        <div class="stacked">
          <Table label="Links" columns={[...columns, actions]} rows={shown} rowKey={keyOf} />
        </div>
        <div class="bar">
          <span class="muted">{plural(rows.length, "link")}</span>
          <span class="space" />
          <Pager page={page} pages={pages} go={(to) => amend({ page: String(to) }, true)} />
        </div>
      </>
    );
  };
  return (
    <>
      {name && <Crumb to="links" title="Shovels and federation" />}
      <div class="bar">
        <h1>{name ?? "Shovels and federation"}</h1>
        <Check
          label="Needs attention"
          value={onlyDown}
          set={(on) => amend({ attention: on ? "true" : "", page: "" }, true)}
        />
        {makesPolicies && (
          <div class="tools">
            <Button onClick={() => edit({ component: "shovel" })}>New shovel</Button>
          </div>
        )}
      </div>
      <Loaded poll={links}>{list}</Loaded>
      {makesPolicies && (
        <div class="stacked">
          <Listed
            poll={upstreams}
            title="Federation upstreams"
            columns={upstreamColumns({ edit, remove })}
            rowKey={(p) => `${p.vhost}\n${p.name}`}
            only={(p) => within(scope, p)}
            add="New upstream"
            create={() => edit({ component: "federation-upstream" })}
            empty={<Empty title={name ? "No upstream has this name." : "There are no upstreams."} />}
          />
        </div>
      )}
      {edited && <EditLink edited={edited} close={() => edit(undefined)} />}
      <Moves poll={moves} title="Moves that have ended" only={(m) => !!m.ended && within(scope, m)} />
      {removal && <Remove removal={removal} close={() => remove(undefined)} />}
    </>
  );
}

/** useLinksDown returns the links that are down. */
export const useLinksDown = (): Link[] => usePoll<Link[]>("links", 10_000).data?.filter(isDown) ?? [];

/** useFailingShovels returns the shovels that take messages from a queue of this cluster, and are down or wait. */
export function useFailingShovels(vhost: string, queue: string): Link[] {
  const readsQueue = (l: Link) => l.source.queue === queue && localVhost(l, l.source) === vhost;
  const all = usePoll<Link[]>("links", 10_000).data ?? [];
  return all.filter((l) => l.kind === "shovel" && (isDown(l) || (l.state === "running" && l.reason)) && readsQueue(l));
}

/** FailingShovel is a row of a queue's "Needs attention". */
export const FailingShovel = ({ of: l }: { of: Link }) => (
  <li>
    <Badge tone={isDown(l) ? "bad" : "warn"}>{isDown(l) ? "shovel down" : "shovel waits"}</Badge>
    <div>
      <a href={link(["links"])}>{l.name}</a>: <span class="failure">{l.reason || l.state}</span>
    </div>
  </li>
);

/** LinksDown is a row of "Needs attention". It shows the first few links that are down. */
export function LinksDown({ down }: { down: Link[] }) {
  return (
    <li>
      <Badge tone="bad">link down</Badge>
      <div>
        {down.slice(0, 3).map((l) => (
          <div key={keyOf(l)}>
            <Name of={l} /> <span class="failure">{l.reason || l.state}</span>
          </div>
        ))}
        <a href={link(["links"], { attention: "true" })}>
          {plural(down.length, "link")} {down.length === 1 ? "is" : "are"} down
        </a>
        .{" "}
        <span class="muted">Remove the cause that the error names. Then start the link, or wait for its next try.</span>
      </div>
    </li>
  );
}

import { useState } from "preact/hooks";
import { at, call } from "../api";
import { useApp } from "../app";
import { LiveCharts } from "../chart";
import { Confirm } from "../consent";
import { Button } from "../controls";
import { exchangeName, plural, quoted, rate } from "../format";
import { usePoll } from "../poll";
import { link, type Route } from "../route";
import { Described } from "../settings/described";
import type { Column } from "../table";
import type { Binding, Exchange as ExchangeInfo } from "../types";
import { Badge, Crumb, Empty, List, Loaded, Section } from "../ui";
import { withBlanks } from "../visible";
import { Bind, WhereTo } from "./bind";
import { NewExchange } from "./declare";
import { NameFilter, Paged, usePages } from "./paged";
import { Picture } from "./picture";
import { Publish } from "./publish";

/** pathOf returns an exchange's name for API paths, where the default exchange is amq.default. */
const pathOf = (name: string) => name || "amq.default";

const lasts = (x: ExchangeInfo) =>
  x.auto_delete ? "while it has bindings" : x.durable ? "until deleted" : "until all brokers stop";

const columns: Column<ExchangeInfo>[] = [
  {
    title: "Exchange",
    sort: "name",
    ascending: true,
    cell: (x) => (
      <span class="name">
        <a href={link(["exchanges", x.vhost, pathOf(x.name)])}>{exchangeName(x.name)}</a>
        {x.vhost !== "/" && <span class="muted"> in {x.vhost}</span>}
        {x.internal && <Badge>internal</Badge>}
      </span>
    ),
  },
  { title: "Type", sort: "type", ascending: true, cell: (x) => x.type },
  {
    title: "In",
    sort: "message_stats.publish_in_details.rate",
    number: true,
    cell: (x) => rate(x.message_stats?.publish_in_details?.rate),
  },
  {
    title: "Out",
    sort: "message_stats.publish_out_details.rate",
    number: true,
    cell: (x) => rate(x.message_stats?.publish_out_details?.rate),
  },
  {
    title: "Lasts",
    wide: true,
    cell: lasts,
  },
  { title: "Policy", wide: true, cell: (x) => x.policy ?? <span class="muted">–</span> },
];

export function Exchanges({ route: { query } }: { route: Route }) {
  const { rights } = useApp();
  const [making, make] = useState(false);
  const exchanges = usePages<ExchangeInfo>("exchanges", query);
  return (
    <>
      <div class="bar">
        <h1>Exchanges</h1>
        <NameFilter query={query} />
        <span class="space" />
        {rights.permissions.some((p) => p.configure !== "" && p.configure !== "^$") && (
          <Button onClick={() => make(true)}>New exchange</Button>
        )}
      </div>
      <Paged
        pages={exchanges}
        title="Exchanges"
        columns={columns}
        rowKey={(x) => `${x.vhost}\n${x.name}`}
        empty={() => <Empty title="No exchange has such a name." />}
      />
      {making && <NewExchange close={() => make(false)} />}
    </>
  );
}

function Alternate({ vhost, name }: { vhost: string; name: string }) {
  const missing = usePoll<ExchangeInfo>(at`exchanges/${vhost}/${name}`, 30_000).failure?.status === 404;
  return (
    <p>
      Messages that match no binding go to the alternate exchange{" "}
      <a class="in-text" href={link(["exchanges", vhost, name])}>
        {name}
      </a>
      .{missing && <span class="caution"> It does not exist, so they are dropped or returned.</span>}
    </p>
  );
}

export function Exchange({ route: { path } }: { route: Route }) {
  const [, vhost = "/", at_ = "amq.default"] = path;
  const { rights } = useApp();
  const exchange = usePoll<ExchangeInfo>(at`exchanges/${vhost}/${at_}`);
  const isDefault = at_ === "amq.default";
  const out = usePoll<Binding[]>(isDefault ? undefined : at`exchanges/${vhost}/${at_}/bindings/source`);
  const into = usePoll<Binding[]>(isDefault ? undefined : at`exchanges/${vhost}/${at_}/bindings/destination`);
  const [dialog, open] = useState<"publish" | "bind" | "delete">();
  return (
    <>
      <Crumb to="exchanges" title="Exchanges" />
      <Loaded poll={exchange}>
        {(x) => {
          const mine = !x.name.startsWith("amq.") && x.name !== "";
          return (
            <>
              <div class="bar">
                <h1>
                  {withBlanks(exchangeName(x.name))} {x.vhost !== "/" && <small class="muted">in {x.vhost}</small>}
                </h1>
                <Badge>{x.type}</Badge>
                {x.internal && <Badge>internal</Badge>}
                <div class="tools">
                  {!isDefault && !x.internal && rights.may("write", vhost, at_) && (
                    <Button onClick={() => open("publish")}>Publish</Button>
                  )}
                  {!isDefault && rights.may("read", vhost, at_) && (
                    <Button onClick={() => open("bind")}>New binding</Button>
                  )}
                  {mine && rights.may("configure", vhost, at_) && (
                    <Button class="danger" onClick={() => open("delete")}>
                      Delete
                    </Button>
                  )}
                </div>
              </div>
              {isDefault ? (
                <Section title="Routing">
                  <Empty title="Every queue is bound to this exchange by its own name.">
                    A message goes to the queue whose name is its routing key.
                  </Empty>
                </Section>
              ) : (
                <>
                  <Section title="Routing">
                    <Loaded poll={out}>
                      {(to) => (
                        <Picture
                          exchange={x}
                          into={into.data ?? []}
                          out={to}
                          mayUnbind={rights.may("read", vhost, at_)}
                        />
                      )}
                    </Loaded>
                    {x.alternate_exchange && <Alternate vhost={vhost} name={x.alternate_exchange} />}
                  </Section>
                  <Section title="Test the routing">
                    <WhereTo exchange={x} />
                  </Section>
                </>
              )}
              <LiveCharts
                at={exchange.at}
                charts={[
                  [
                    "Rates",
                    rate,
                    { In: x.message_stats?.publish_in_details?.rate, Out: x.message_stats?.publish_out_details?.rate },
                  ],
                ]}
              />
              <Section title="About">
                <List
                  items={[
                    ["Lasts", lasts(x)],
                    ["Policy", x.policy && <a href={link(["policies", vhost, x.policy])}>{x.policy}</a>],
                    ["Arguments", <Described key="a" table={x.arguments} />],
                  ]}
                />
              </Section>
              {dialog === "publish" && <Publish vhost={vhost} exchange={x.name} close={() => open(undefined)} />}
              {dialog === "bind" && <Bind exchange={x} close={() => open(undefined)} />}
              {dialog === "delete" && (
                <Confirm
                  title={`Delete exchange ${quoted(x)}?`}
                  changes={[["DELETE", at`exchanges/${vhost}/${x.name}`]]}
                  submit="Delete the exchange"
                  close={() => open(undefined)}
                  done={`Deleted exchange “${x.name}”.`}
                  action={async () => {
                    await call("DELETE", at`exchanges/${vhost}/${x.name}`);
                    location.hash = link(["exchanges"]);
                  }}
                >
                  <p>
                    {plural((out.data?.length ?? 0) + (into.data?.length ?? 0), "binding")} will be deleted too.
                    Publishing to it will fail.
                  </p>
                </Confirm>
              )}
            </>
          );
        }}
      </Loaded>
    </>
  );
}

import { useId, useState } from "preact/hooks";
import { at, call, type Failure } from "../api";
import { useApp } from "../app";
import { Button } from "../controls";
import { Choice, Dialog, Failed, Field, Form, useAction } from "../form";
import { plural } from "../format";
import { useActions, usePoll } from "../poll";
import { link } from "../route";
import type { Setting } from "../settings/catalogue";
import type { Entry } from "../settings/entry";
import { useNames } from "../settings/names";
import { Settings, useDraft } from "../settings/settings";
import type { Binding, Exchange as ExchangeInfo, Queue } from "../types";
import { Loaded, Section } from "../ui";
import { conditionOf, routesAs, Unbind } from "./picture";

/** WhereTo shows which queues a message would reach, without publishing it. */
export function WhereTo({ exchange: x }: { exchange: ExchangeInfo }) {
  const [key, setKey] = useState("");
  const headers = useDraft([]);
  // A result is shown only while the form holds the input that it was found for, and until the next action.
  const actions = useActions();
  const [result, set] = useState<{ key: string; entries: Entry[]; actions: number; queues: string[] }>();
  const isCurrent = result?.key === key && result.entries === headers.entries && result.actions === actions;
  const found = isCurrent ? result : undefined;
  const { failure, run } = useAction();
  const byHeaders = routesAs(x) === "headers";
  const find = async () => {
    const request = { routing_key: key, headers: headers.table() };
    const { queues } = await call<{ queues: string[] }>("POST", at`exchanges/${x.vhost}/${x.name}/route`, request);
    set({ key, entries: headers.entries, actions, queues });
  };
  return (
    <form
      onSubmit={(e) => {
        e.preventDefault();
        run(find);
      }}
    >
      {(byHeaders || routesAs(x) === "x-consistent-hash") && (
        <Settings title="Headers" draft={headers} add="Add a header" />
      )}
      <div class="bar end">
        <Field label="Routing key" value={key} set={setKey} placeholder={byHeaders ? "" : "orders.new.eu"} />
        <button type="submit">Find out</button>
      </div>
      <Failed why={failure} />
      {found && !failure && (
        <p role="status">
          {found.queues.length === 0 ? (
            <>
              Nowhere: no binding matches {key && !byHeaders ? `“${key}”` : "it"}, and the message would be dropped or
              returned.
            </>
          ) : (
            <>
              To {plural(found.queues.length, "queue")}:{" "}
              {found.queues.map((q) => (
                <a key={q} class="target" href={link(["queues", x.vhost, q])}>
                  {q}
                </a>
              ))}
            </>
          )}
        </p>
      )}
    </form>
  );
}

const match: Setting = {
  name: "x-match",
  title: "Headers that must match",
  help: "The default is all. Only the choices with “with-x” compare headers that begin with x-.",
  kind: "choice",
  choices: ["all", "any", "all-with-x", "any-with-x"],
};

/** Bind adds a binding. It is given one end, an exchange or a queue, and asks for the other. */
export function Bind({
  exchange,
  queue,
  close,
}: ({ exchange: ExchangeInfo; queue?: never } | { queue: Queue; exchange?: never }) & {
  close: () => void;
}) {
  const { vhost, name } = exchange ?? queue;
  const [kind, setKind] = useState("q");
  const [other, setOther] = useState("");
  const [key, setKey] = useState("");
  const draft = useDraft([match]);
  const list = useId();
  const found = useNames(exchange && kind === "q" ? "queues" : "exchanges", vhost, other);
  const [from, to] = exchange ? [name, other] : [other, name];
  const typed = usePoll<ExchangeInfo>(queue && other ? at`exchanges/${vhost}/${other}` : undefined, 60_000).data;
  const source = exchange ?? (typed?.name === other ? typed : undefined);
  const type = source && routesAs(source);
  const explain = (e: Failure): never => {
    throw e.status === 404 ? new Error(`There is no exchange “${from}”.`) : e;
  };
  const weighs = type === "x-consistent-hash";
  return (
    <Dialog title={exchange ? `Bind to exchange “${name}”` : `Bind queue “${name}”`} close={close}>
      <Form
        submit="Bind"
        close={close}
        done={`Bound “${to}”.`}
        action={async () => {
          // A headers exchange would match every message if the form was sent before it could ask for the headers.
          if (
            !source &&
            routesAs(await call<ExchangeInfo>("GET", at`exchanges/${vhost}/${from}`).catch(explain)) === "headers"
          ) {
            throw new Error("This exchange routes by headers. Check them, and bind again.");
          }
          const body = { routing_key: key, arguments: draft.table() };
          await call("POST", at`bindings/${vhost}/e/${from}/${kind}/${to}`, body);
        }}
      >
        <div class="pair">
          <Field
            label={queue ? "From exchange" : kind === "q" ? "To queue" : "To exchange"}
            value={other}
            set={setOther}
            list={list}
            required
          />
          <Field label={weighs ? "Weight" : "Routing key"} value={key} set={setKey} required={weighs} />
        </div>
        <datalist id={list}>{found.items.map((t) => t.name && <option key={t.name} value={t.name} />)}</datalist>
        {exchange && (
          <Choice
            label="Messages go to"
            value={kind}
            set={setKind}
            options={[
              ["q", "a queue"],
              ["e", "an exchange"],
            ]}
          />
        )}
        {type === "headers" ? (
          <Settings title="Headers" draft={draft} pinned={[match.name]} add="Add a header" others="usual" />
        ) : (
          <Settings title="Arguments" draft={{ ...draft, known: [] }} add="Add an argument" others="usual" />
        )}
      </Form>
    </Dialog>
  );
}

/** Bindings shows where a queue's messages come from, and binds and unbinds the queue. */
export function Bindings({ queue: q }: { queue: Queue }) {
  const { rights } = useApp();
  const bindings = usePoll<Binding[]>(at`queues/${q.vhost}/${q.name}/bindings`, 30_000);
  const [binding, bind] = useState(false);
  const [asked, ask] = useState<Binding>();
  const mayBind = !q.exclusive && rights.may("write", q.vhost, q.name);
  const textOf = (b: Binding) => conditionOf(b) || "no key";
  return (
    <Section title="Bindings" actions={mayBind && <Button onClick={() => bind(true)}>New binding</Button>}>
      <Loaded poll={bindings}>
        {(list) => (
          <ul class={list.length > 10 ? "arguments many" : "arguments"}>
            {list.map((b) =>
              b.source === "" ? (
                <li key="">Messages to the default exchange with the queue's name as their routing key.</li>
              ) : (
                <li key={`${b.source}\n${b.properties_key}`}>
                  <a href={link(["exchanges", b.vhost, b.source])}>{b.source}</a> <code>{conditionOf(b)}</code>{" "}
                  {mayBind && rights.may("read", b.vhost, b.source) && (
                    <Button
                      class="link"
                      aria-label={`Unbind from ${b.source} with ${textOf(b)}`}
                      onClick={() => ask(b)}
                    >
                      Unbind
                    </Button>
                  )}
                </li>
              ),
            )}
          </ul>
        )}
      </Loaded>
      {binding && <Bind queue={q} close={() => bind(false)} />}
      {asked && <Unbind binding={asked} text={textOf(asked)} close={() => ask(undefined)} />}
    </Section>
  );
}

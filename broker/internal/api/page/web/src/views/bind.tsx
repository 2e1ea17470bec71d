import { useId, useState } from "preact/hooks";
import { at, call } from "../api";
import { Choice, Dialog, Failed, Field, Form, useAction } from "../form";
import { plural } from "../format";
import { link } from "../route";
import type { Setting } from "../settings/catalogue";
import type { Entry } from "../settings/entry";
import { useNames } from "../settings/names";
import { Settings, useDraft } from "../settings/settings";
import type { Exchange as ExchangeInfo } from "../types";
import { routesAs } from "./picture";

/** WhereTo shows which queues a message would reach, without publishing it. */
export function WhereTo({ exchange: x }: { exchange: ExchangeInfo }) {
  const [key, setKey] = useState("");
  const headers = useDraft([]);
  // A result is shown only while the form holds the input that it was found for.
  const [result, set] = useState<{ key: string; entries: Entry[]; queues: string[] }>();
  const found = result?.key === key && result.entries === headers.entries ? result : undefined;
  const { failure, run } = useAction();
  const byHeaders = routesAs(x) === "headers";
  const find = async () => {
    const request = { routing_key: key, headers: headers.table() };
    const { queues } = await call<{ queues: string[] }>("POST", at`exchanges/${x.vhost}/${x.name}/route`, request);
    set({ key, entries: headers.entries, queues });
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

export function Bind({ exchange: x, close, done }: { exchange: ExchangeInfo; close: () => void; done: () => void }) {
  const [kind, setKind] = useState("q");
  const [to, setTo] = useState("");
  const [key, setKey] = useState("");
  const draft = useDraft([match]);
  const list = useId();
  const targets = useNames(kind === "q" ? "queues" : "exchanges", x.vhost, to);
  const weighs = routesAs(x) === "x-consistent-hash";
  return (
    <Dialog title={`Bind to exchange “${x.name}”`} close={close}>
      <Form
        submit="Bind"
        close={close}
        done={`Bound “${to}”.`}
        action={async () => {
          const path = `${at`bindings/${x.vhost}/e/${x.name}`}/${kind}/${encodeURIComponent(to)}`;
          await call("POST", path, { routing_key: key, arguments: draft.table() });
          done();
        }}
      >
        <div class="pair">
          <Field label={kind === "q" ? "To queue" : "To exchange"} value={to} set={setTo} list={list} required />
          <Field label={weighs ? "Weight" : "Routing key"} value={key} set={setKey} required={weighs} />
        </div>
        <datalist id={list}>
          {targets.items.map((t) => (
            <option key={t.name} value={t.name} />
          ))}
        </datalist>
        <Choice
          label="Messages go to"
          value={kind}
          set={setKind}
          options={[
            ["q", "a queue"],
            ["e", "an exchange"],
          ]}
        />
        {routesAs(x) === "headers" && (
          <Settings title="Headers" draft={draft} pinned={[match.name]} add="Add a header" others="usual" />
        )}
      </Form>
    </Dialog>
  );
}

import { useState } from "preact/hooks";
import { at, call } from "../api";
import { useApp } from "../app";
import { Choice, Failed, Field, useAction } from "../form";
import { refresh, usePoll } from "../poll";
import type { Vhost } from "../types";
import { Loaded, Section } from "../ui";
import { Import } from "./import";

/** Definitions exports and imports the definitions of the cluster or of one virtual host: everything except messages. */
export function Definitions() {
  const [vhost, setVhost] = useState("");
  const { data = [] } = usePoll<Vhost[]>("vhosts?columns=name", 60_000);
  const path = vhost ? at`definitions/${vhost}` : "definitions";
  return (
    <>
      <div class="bar">
        <Choice
          label="Virtual host"
          value={vhost}
          set={setVhost}
          options={[["", "all"], ...data.map((v): [string, string] => [v.name, v.name])]}
        />
      </div>
      <div class="columns">
        <Section title="Export">
          <p>
            {vhost ? "Its" : "Virtual hosts, users, permissions,"} policies, queues, exchanges and bindings in one file,
            without messages. RabbitMQ reads it, too.
          </p>
          <p>
            <a
              class="button"
              href={`api/${path}`}
              download={`definitions-${new Date().toISOString().slice(0, 10)}.json`}
            >
              Download definitions
            </a>
          </p>
        </Section>
        <Import path={path} />
      </div>
    </>
  );
}

export function ClusterName() {
  const { tell } = useApp();
  const stored = usePoll<{ name: string }>("cluster-name", 60_000);
  const [typed, type] = useState<string>();
  const { busy, failure, run } = useAction();
  const name = typed ?? stored.data?.name ?? "";
  const rename = async () => {
    await call("PUT", "cluster-name", { name });
    refresh();
    tell(`The cluster is called “${name}”.`);
  };
  const form = (
    <form
      class="card"
      onSubmit={(e) => {
        e.preventDefault();
        run(rename);
      }}
    >
      <div class="bar end">
        <Field label="Name" value={name} set={type} required trims />
        <button type="submit" class="main" disabled={busy}>
          Rename the cluster
        </button>
      </div>
      <Failed why={failure} />
    </form>
  );
  return <Loaded poll={stored}>{() => form}</Loaded>;
}

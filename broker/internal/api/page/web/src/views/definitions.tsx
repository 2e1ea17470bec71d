import { useState } from "preact/hooks";
import { at, call } from "../api";
import { useApp } from "../app";
import { Choice, Failed, Field, useAction } from "../form";
import { size } from "../format";
import { usePoll } from "../poll";
import type { Vhost } from "../types";
import { Loaded, Section } from "../ui";

/** Definitions exports and imports the definitions of the cluster or of one virtual host: everything except messages. */
export function Definitions() {
  const [file, choose] = useState<File>();
  const [done, setDone] = useState("");
  const { busy, failure, run } = useAction();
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
        <Section title="Import">
          <p>A file from here or from RabbitMQ. It is imported completely or not at all. Nothing is deleted.</p>
          <form
            onSubmit={(e) => {
              e.preventDefault();
              run(async () => {
                if (!file) throw new Error("Choose a file first.");
                await call("POST", path, await file.text());
                setDone(`All of ${file.name} is there.`);
              });
            }}
          >
            <input
              type="file"
              aria-label="File with definitions"
              accept=".json,application/json"
              onChange={(e) => {
                choose(e.currentTarget.files?.[0]);
                setDone("");
              }}
            />
            <footer>
              <span class="muted">{file && size(file.size)}</span>
              <button type="submit" class="main" disabled={busy || !file}>
                Import
              </button>
            </footer>
            <Failed why={failure} />
            {done && !failure && <p role="status">{done}</p>}
          </form>
        </Section>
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
        <Field label="Name" value={name} set={type} required />
        <button type="submit" class="main" disabled={busy}>
          Rename the cluster
        </button>
      </div>
      <Failed why={failure} />
    </form>
  );
  return <Loaded poll={stored}>{() => form}</Loaded>;
}

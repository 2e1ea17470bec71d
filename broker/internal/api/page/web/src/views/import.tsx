import { useState } from "preact/hooks";
import { call } from "../api";
import { Lines, useConsent } from "../consent";
import { Failed, useAction } from "../form";
import { count, plural, size } from "../format";
import { Section } from "../ui";

interface Imported {
  made: number;
  kept: number;
  passed_over: string[];
  warnings: string[];
  ignored_sections?: string[];
  skipped_vhosts?: string[];
}

/** Report says what an import has done, and what it has left out. */
function Report({ file, done }: { file: string; done: Imported }) {
  const skipped = [
    ...(done.skipped_vhosts ?? []).map((name) => `Skipped the objects of virtual host “${name}”.`),
    ...(done.ignored_sections ?? []).map((name) => `Skipped the section “${name}”.`),
    ...done.passed_over.map((text) => `Skipped ${text}.`),
  ];
  const lines = [...skipped, ...done.warnings];
  const nothing = done.made + done.kept === 0;
  const counts = `${plural(done.made, "object")} created or changed, ${count(done.kept)} unchanged.`;
  return (
    <div role="status" class={nothing || lines.length > 0 ? "notice" : undefined}>
      {nothing
        ? `Nothing was imported${skipped.length > 0 ? ` from ${file}` : `: ${file} holds no definitions`}.`
        : `${skipped.length > 0 ? "Only a part" : "All"} of ${file} is there: ${counts}`}
      <Lines lines={lines} />
    </div>
  );
}

/** Import sends a file of definitions to a path. Into one virtual host, it never merges the file's other ones. */
export function Import({ path }: { path: string }) {
  const [file, choose] = useState<File>();
  const [done, setDone] = useState<Imported>();
  const { busy, failure, run } = useAction();
  const [consent, question] = useConsent();
  const send = async () => {
    setDone(undefined);
    const text = await file?.text();
    const target = `${path}?report=true&skip-other-vhosts=true`;
    await consent("POST", target, text);
    setDone(await call<Imported>("POST", target, text));
  };
  return (
    <Section title="Import">
      <p>
        A file from here or from RabbitMQ. It overwrites users, permissions, policies and parameters of the same names.
        You are asked first if that removes messages, replaces a password or widens a right.
      </p>
      <form
        onSubmit={(e) => {
          e.preventDefault();
          run(send);
        }}
      >
        <input
          type="file"
          aria-label="File with definitions"
          accept=".json,application/json"
          disabled={busy}
          onChange={(e) => {
            choose(e.currentTarget.files?.[0]);
            setDone(undefined);
          }}
        />
        <footer>
          <span class="muted">{file && size(file.size)}</span>
          <button type="submit" class="main" disabled={busy || !file}>
            Import
          </button>
        </footer>
        <Failed why={failure} />
        {file && done && <Report file={file.name} done={done} />}
      </form>
      {question}
    </Section>
  );
}

import { useState } from "preact/hooks";
import { at, call, mustBeNew } from "../api";
import { Choice, Dialog, Field, Form, NameField } from "../form";
import { count } from "../format";
import { usePoll } from "../poll";
import { link } from "../route";
import type { Column } from "../table";
import type { Vhost } from "../types";
import { update } from "../update";
import { limitsText, useLimits } from "./limits";
import { Buttons, Listed, type Removal, Remove, within } from "./listed";

/** Vhosts lists all virtual hosts, or the one with the given name. With forLimits it creates and deletes none. */
export function Vhosts({ name, forLimits }: { name?: string; forLimits?: boolean }) {
  const vhosts = usePoll<Vhost[]>("vhosts", 10_000);
  const limits = usePoll<{ vhost: string; value: Record<string, number> }[]>("vhost-limits", 15_000);
  const of = (name: string) => limits.data?.find((l) => l.vhost === name)?.value ?? {};
  const [edited, edit] = useState<Partial<Vhost>>();
  const [removal, remove] = useState<Removal>();
  const columns: Column<Vhost>[] = [
    { title: "Virtual host", cell: (v) => <a href={link(["vhosts", v.name])}>{v.name}</a> },
    { title: "Description", wide: true, cell: (v) => v.description },
    {
      title: "Messages",
      number: true,
      cell: (v) => <a href={link(["queues"], { vhost: v.name })}>{count(v.messages)}</a>,
    },
    { title: "Queue type", wide: true, cell: (v) => v.default_queue_type },
    { title: "Firehose", wide: true, cell: (v) => (v.tracing ? "on" : "off") },
    { title: "Limits", cell: (v) => limitsText(of(v.name)) },
    {
      title: "Actions",
      number: true,
      cell: (v) => (
        <Buttons
          name={v.name}
          edit={() => edit(v)}
          remove={
            forLimits
              ? undefined
              : () =>
                  remove({
                    title: `Delete virtual host “${v.name}”?`,
                    text: "This also deletes its queues, exchanges, policies and permissions.",
                    path: at`vhosts/${v.name}`,
                    dryRun: true,
                  })
          }
        />
      ),
    },
  ];
  return (
    <>
      <Listed
        poll={vhosts}
        title="Virtual hosts"
        columns={columns}
        rowKey={(v) => v.name}
        only={(v) => within({ name }, v)}
        add="New virtual host"
        create={name || forLimits ? undefined : () => edit({})}
      />
      {edited && <EditVhost vhost={edited} limits={of(edited.name ?? "")} close={() => edit(undefined)} />}
      {removal && <Remove removal={removal} close={() => remove(undefined)} />}
    </>
  );
}

function EditVhost({
  vhost,
  limits,
  close,
}: {
  vhost: Partial<Vhost>;
  limits: Record<string, number>;
  close: () => void;
}) {
  const [name, setName] = useState(vhost.name ?? "");
  const [description, setDescription] = useState(vhost.description ?? "");
  const [type, setType] = useState(vhost.default_queue_type ?? "classic");
  const [firehose, setFirehose] = useState(vhost.tracing ? "on" : "off");
  const limited = useLimits("vhost", limits);
  return (
    <Dialog title={vhost.name ? `Change virtual host “${vhost.name}”` : "New virtual host"} close={close}>
      <Form
        submit={vhost.name ? "Change the virtual host" : "Create the virtual host"}
        close={close}
        done={`Virtual host “${name}” is saved.`}
        action={async () => {
          const path = at`vhosts/${name}`;
          const mine = { description, tags: vhost.tags ?? [], default_queue_type: type, tracing: firehose === "on" };
          if (vhost.name) {
            await update({ path, was: vhost, mine });
          } else {
            await mustBeNew(path, `a virtual host “${name}”`);
            await call("PUT", path, mine);
          }
          await limited.save(name);
        }}
      >
        {!vhost.name && <NameField value={name} set={setName} />}
        <Field label="Description" value={description} set={setDescription} />
        <Choice
          label="Default queue type"
          value={type}
          set={setType}
          options={[
            ["classic", "classic"],
            ["quorum", "quorum"],
            ["stream", "stream"],
          ]}
        />
        <Choice
          label="Firehose (tracing)"
          value={firehose}
          set={setFirehose}
          options={[
            ["off", "off"],
            ["on", "on: copy messages to amq.rabbitmq.trace"],
          ]}
        />
        {limited.fields}
      </Form>
    </Dialog>
  );
}

import { useState } from "preact/hooks";
import { at, call, mustBeNew } from "../api";
import { useApp } from "../app";
import { Check, Choice, Dialog, Form, NameField, useVhost } from "../form";
import { quoted } from "../format";
import { usePoll } from "../poll";
import { argumentsOf, useCatalogue } from "../settings/catalogue";
import { Settings, useDraft } from "../settings/settings";
import type { Vhost } from "../types";

const usualForQueues = ["x-message-ttl", "x-dead-letter-exchange", "x-max-length"];
const usualForStreams = ["x-max-age", "x-max-length-bytes", "x-stream-max-segment-size-bytes"];

export function NewQueue({ vhosts, chosen, close }: { vhosts: string[]; chosen?: string; close: () => void }) {
  const [name, setName] = useState("");
  const [vhost, setVhost] = useVhost(vhosts, chosen);
  const [type, setType] = useState("");
  const [durable, setDurable] = useState(true);
  const [autoDelete, setAutoDelete] = useState(false);
  const defaults = usePoll<Vhost[]>("vhosts?columns=name,default_queue_type", 60_000).data;
  const vhostType = defaults?.find((v) => v.name === vhost)?.default_queue_type;
  const usualType = vhostType === "quorum" || vhostType === "stream" ? vhostType : "classic";
  const usual = (type || usualType) === "stream" ? usualForStreams : usualForQueues;
  const draft = useDraft(argumentsOf(useCatalogue(), "queue", type || (defaults ? usualType : "")));
  const make = async () => {
    const fields = draft.table();
    if (type && (fields["x-queue-type"] ?? type) !== type)
      throw new Error("Type and x-queue-type differ. Set only one.");
    if (type) fields["x-queue-type"] = type;
    await mustBeNew(at`queues/${vhost}/${name}`, `a queue “${name}”`);
    const lifetime = type === "stream" ? { durable: true } : { durable, auto_delete: autoDelete };
    await call("PUT", at`queues/${vhost}/${name}`, { ...lifetime, arguments: fields });
  };
  return (
    <Dialog title="New queue" close={close}>
      <Form submit="Create the queue" action={make} close={close} done={`Created queue ${quoted({ name, vhost })}.`}>
        <div class="pair">
          <NameField value={name} set={setName} />
          <Choice
            label="Type"
            value={type}
            set={setType}
            options={[
              ["", defaults ? `${usualType} (default)` : "default"],
              ["classic", "classic"],
              ["quorum", "quorum"],
              ["stream", "stream"],
            ]}
          />
        </div>
        {vhosts.length > 1 && (
          <Choice label="Virtual host" value={vhost} set={setVhost} options={vhosts.map((v) => [v, v])} />
        )}
        <Settings title="Arguments" draft={draft} pinned={usual} add="Add an argument" vhost={vhost} />
        {type !== "stream" && (
          <div class="bar">
            <Check label="Durable" value={durable} set={setDurable} />
            <Check label="Delete it when its last consumer leaves" value={autoDelete} set={setAutoDelete} />
          </div>
        )}
      </Form>
    </Dialog>
  );
}

/** exchangeTypes lists the types of exchanges, each with the arguments that it usually needs. */
const exchangeTypes: Record<string, string[]> = {
  topic: [],
  direct: [],
  fanout: [],
  headers: [],
  "x-consistent-hash": ["hash-header"],
  "x-modulus-hash": [],
  "x-random": [],
  "x-local-random": [],
  "x-recent-history": ["x-recent-history-length"],
  "x-delayed-message": ["x-delayed-type"],
  "x-message-deduplication": ["x-cache-size", "x-cache-ttl"],
};

export function NewExchange({ close }: { close: () => void }) {
  const { rights } = useApp();
  const vhosts = rights.permissions.map((p) => p.vhost);
  const [vhost, setVhost] = useVhost(vhosts);
  const [name, setName] = useState("");
  const [type, setType] = useState("topic");
  const [durable, setDurable] = useState(true);
  const [autoDelete, setAutoDelete] = useState(false);
  const [internal, setInternal] = useState(false);
  const draft = useDraft(argumentsOf(useCatalogue(), "exchange", type));
  const make = async () => {
    await mustBeNew(at`exchanges/${vhost}/${name}`, `an exchange “${name}”`);
    const body = { type, durable, auto_delete: autoDelete, internal, arguments: draft.table() };
    await call("PUT", at`exchanges/${vhost}/${name}`, body);
  };
  return (
    <Dialog title="New exchange" close={close}>
      <Form
        submit="Create the exchange"
        close={close}
        done={`Created exchange ${quoted({ name, vhost })}.`}
        action={make}
      >
        <div class="pair">
          <NameField value={name} set={setName} />
          <Choice label="Type" value={type} set={setType} options={Object.keys(exchangeTypes).map((t) => [t, t])} />
        </div>
        {vhosts.length > 1 && (
          <Choice label="Virtual host" value={vhost} set={setVhost} options={vhosts.map((v) => [v, v])} />
        )}
        <Settings
          title="Arguments"
          draft={draft}
          pinned={[...(exchangeTypes[type] ?? []), "alternate-exchange"]}
          add="Add an argument"
          vhost={vhost}
        />
        <div class="bar">
          <Check label="Durable" value={durable} set={setDurable} />
          <Check label="Auto-delete" value={autoDelete} set={setAutoDelete} />
          <Check label="Internal" value={internal} set={setInternal} />
        </div>
      </Form>
    </Dialog>
  );
}

import { useState } from "preact/hooks";
import { at, call } from "../api";
import { useApp } from "../app";
import { Area, Check, Dialog, Field, Form } from "../form";
import { exchangeName } from "../format";
import type { Setting } from "../settings/catalogue";
import { Settings, useDraft } from "../settings/settings";

const setting = (name: string, title: string, help: string, more?: Partial<Setting>): Setting => ({
  name,
  title,
  help,
  kind: "text",
  ...more,
});

const time = { kind: "milliseconds" } as const;

const knownProperties = [
  setting("content_type", "Content type", "", { choices: ["application/json", "text/plain"] }),
  setting("message_id", "Message ID", "Applications identify the message by it."),
  setting("correlation_id", "Correlation ID", "A reply carries the ID of its request."),
  setting("reply_to", "Reply to", "The reply should go to this queue."),
  setting("expiration", "Expiration", "The message expires after it has waited this long.", time),
  setting("priority", "Priority", "A queue with priorities delivers higher ones first.", { kind: "count", max: 255 }),
  setting("type", "Message type", "Applications tell kinds of messages apart by it."),
  setting("content_encoding", "Content encoding", "This names the body's encoding, such as gzip."),
  setting("timestamp", "Timestamp", "Enter seconds since 1970.", { kind: "count" }),
  setting("app_id", "Application ID", "This names the application that publishes."),
  setting("user_id", "User ID", "The broker checks that this is your user name."),
];

const knownHeaders = [
  setting("x-delay", "Delay", "Consumers get the message only after this time.", time),
  setting("x-deduplication-header", "Deduplication key", "Deduplication drops a message whose key it has seen."),
];

/** Publish publishes one message. */
export function Publish({
  vhost,
  exchange,
  routingKey = "",
  close,
}: {
  vhost: string;
  exchange: string;
  routingKey?: string;
  close: () => void;
}) {
  const { tell } = useApp();
  const [key, setKey] = useState(routingKey);
  const [body, setBody] = useState("");
  const [base64, setBase64] = useState(false);
  const headers = useDraft(knownHeaders);
  const more = useDraft(knownProperties);
  const [persistent, setPersistent] = useState(true);
  const publish = async () => {
    const given = more.table();
    const properties = {
      ...given,
      expiration: given.expiration?.toString(), // AMQP has it as text.
      delivery_mode: persistent ? 2 : 1,
      headers: headers.table(),
    };
    const { routed, duplicate } = await call<{ routed: boolean; duplicate?: boolean }>(
      "POST",
      at`exchanges/${vhost}/${exchange || "amq.default"}/publish`,
      {
        properties,
        routing_key: key,
        payload: body,
        payload_encoding: base64 ? "base64" : "string",
      },
    );
    if (!routed) throw new Error("No queue has taken the message: no binding matches.");
    if (duplicate) throw new Error("The message was dropped as a duplicate: its deduplication key is known.");
    tell("Published and routed to a queue.");
  };
  return (
    <Dialog
      title={exchange === "" ? `Publish to “${routingKey}”` : `Publish to exchange “${exchangeName(exchange)}”`}
      close={close}
    >
      <Form submit="Publish" action={publish} close={close}>
        {exchange !== "" && <Field label="Routing key" value={key} set={setKey} />}
        <Area label="Body" value={body} set={setBody} />
        <Settings title="Headers" draft={headers} add="Add a header" others="usual" />
        <Settings title="Properties" draft={more} pinned={["content_type"]} add="Add a property" others="refused" />
        <Check label="Persistent" value={persistent} set={setPersistent} />
        <Check label="Decode Base64" value={base64} set={setBase64} />
      </Form>
    </Dialog>
  );
}

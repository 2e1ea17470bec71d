import { size, until } from "../../format";
import { List } from "../../ui";

/** Message is a retained message or a will. */
export interface Message {
  topic: string;
  qos: number;
  retain: boolean;
  payload: string;
  payload_encoding: string;
  payload_bytes: number;
  truncated?: boolean;
  expires?: number;
  properties?: [name: string, value: string][];
}

export const Excerpt = ({ of }: { of: Message }) => (
  <>
    {of.payload_encoding === "base64" && <span class="muted">Base64: </span>}
    <code>{of.payload}</code>
    {of.truncated && "…"}
  </>
);

export const WholeMessage = ({ of }: { of: Message }) => (
  <div class="body">
    <List
      items={[
        ["Topic", of.topic],
        ["QoS", `${of.qos}${of.retain ? ", retained" : ""}`],
        ["Expires", of.expires && until(of.expires)],
        ["Properties", of.properties?.map(([name, value]) => `${name}: ${value}`).join(", ")],
        ["Size", size(of.payload_bytes) + (of.payload_encoding === "base64" ? ", shown in Base64" : "")],
      ]}
    />
    <pre>{of.payload}</pre>
  </div>
);

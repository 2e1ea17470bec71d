import { size } from "../../format";
import { usePoll } from "../../poll";
import { link } from "../../route";
import type { MqttLimit } from "../../types";

const nameOf = (l: MqttLimit) => l.name.replace("lasting", "persistent").replace("_", " ");
const shareOf = (l: MqttLimit) => `${Math.floor((100 * l.used_bytes) / l.limit_bytes)} % of ${size(l.limit_bytes)}`;
const tabOf = (l: MqttLimit) => (l.name === "retained_messages" ? "retained" : "sessions");

/** NearLimit is a line under "Needs attention". */
export const NearLimit = ({ of }: { of: MqttLimit }) => (
  <div>
    The <a href={link(["devices", tabOf(of)])}>{nameOf(of)}</a> use {shareOf(of)}.
  </div>
);

/** Limits shows the use of the limits that belong to a tab. */
export function Limits({ tab }: { tab: string }) {
  const limits = usePoll<{ limits: MqttLimit[] }>("mqtt").data?.limits ?? [];
  return (
    <div class="tools">
      {limits
        .filter((l) => tabOf(l) === tab && l.limit_bytes > 0)
        .map((l) => (
          <span key={l.name} class={l.used_bytes >= 0.9 * l.limit_bytes ? "badge bad" : "badge"}>
            {nameOf(l)}: {shareOf(l)}
          </span>
        ))}
    </div>
  );
}

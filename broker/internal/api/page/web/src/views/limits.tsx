import type { ComponentChildren } from "preact";
import { call } from "../api";
import { count } from "../format";
import type { Setting } from "../settings/catalogue";
import { Settings, useDraft } from "../settings/settings";

export const limitsText = (limits: Record<string, number>): ComponentChildren =>
  Object.keys(limits).length === 0 ? (
    <span class="muted">none</span>
  ) : (
    Object.entries(limits)
      .map(([name, n]) => `${n < 0 ? "unlimited" : count(n)} ${name.replace("max-", "")}`)
      .join(", ")
  );

/** useLimits returns the fields for the limits of a user or a virtual host, and a function that saves the changes. */
export function useLimits(of: "user" | "vhost", limits: Record<string, number> = {}) {
  const known = ["connections", of === "user" ? "channels" : "queues"].map(
    (things): Setting => ({
      name: `max-${things}`,
      title: `Maximum ${things}`,
      help: `This counts the ${things} on all brokers. Leave it empty for no limit; 0 allows none.`,
      kind: "count",
      min: -1,
    }),
  );
  const draft = useDraft(known, limits);
  const save = async (owner: string) => {
    const table = draft.table();
    for (const { name } of draft.entries.filter((e) => !e.stored)) {
      const path = `${of}-limits/${encodeURIComponent(owner)}/${name}`;
      if (name in table) await call("PUT", path, { value: table[name] });
      else if (name in limits) await call("DELETE", path);
    }
  };
  return { fields: <Settings title="Limits" draft={draft} pinned={known.map((s) => s.name)} />, save };
}

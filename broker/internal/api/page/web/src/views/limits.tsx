import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { call } from "../api";
import { count } from "../format";
import type { Setting } from "../settings/catalogue";
import { Settings, useDraft } from "../settings/settings";
import type { Table } from "../types";
import { merged } from "../update";

export const limitsText = (limits: Record<string, number>): ComponentChildren =>
  Object.keys(limits).length === 0 ? (
    <span class="muted">none</span>
  ) : (
    Object.entries(limits)
      .map(([name, n]) => `${n < 0 ? "unlimited" : count(n)} ${name.replace("max-", "")}`)
      .join(", ")
  );

/** useLimits returns the fields for the limits of a user or a virtual host, and a function that saves the changes. */
export function useLimits(of: "user" | "vhost", given: Record<string, number> = {}) {
  const [limits] = useState(given); // The user's changes are relative to what the form has shown.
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
    const path = `${of}-limits/${encodeURIComponent(owner)}`;
    const [{ value: now = {} } = {}] = await call<{ value?: Table }[]>("GET", path);
    const wanted = merged(limits, now, draft.table()) as Table;
    for (const { name } of known.filter((s) => wanted[s.name] !== now[s.name])) {
      if (wanted[name] === undefined) await call("DELETE", `${path}/${name}`);
      else await call("PUT", `${path}/${name}`, { value: wanted[name] });
    }
  };
  return { fields: <Settings title="Limits" draft={draft} pinned={known.map((s) => s.name)} />, save };
}

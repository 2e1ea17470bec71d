import { age, moment } from "../format";
import type { Cluster, Standby } from "../types";

function describe(s: Standby): string {
  const has =
    s.complete_up_to === undefined
      ? "has reported nothing that it could promote"
      : `is complete up to ${moment(s.complete_up_to)} (lag ${age(1000 * (s.lag_seconds ?? 0))})`;
  if (!s.running) return `${has}. It can't be reached.`;
  if (s.alarm) return `${has}. It is ${s.alarm}.`;
  return s.catching_up ? `${has}. It is catching up.` : `${has}.`;
}

/** Standbys shows nothing for a cluster without a standby site. */
export function Standbys({ of }: { of: Cluster }) {
  return (
    <>
      {of.standbys?.map((s) => (
        <p key={s.name} class="notice">
          The standby <code>{s.name}</code> {describe(s)}
        </p>
      ))}
      {of.switching && (
        <p class="notice" role="status">
          The sites are switching. These brokers have yet to change their role: {of.switching.join(", ")}.
        </p>
      )}
      {of.links_stopped && (
        <p class="notice" role="status">
          This site was promoted. Its links are stopped until you run <code>mirrormq standby start-links</code>.
        </p>
      )}
    </>
  );
}

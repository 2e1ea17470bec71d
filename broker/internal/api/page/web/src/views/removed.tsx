import { count } from "../format";
import type { Queue } from "../types";
import { List, Section } from "../ui";

const reasons: Record<string, string> = {
  acked: "Acknowledged",
  taken_without_ack: "Taken without ack",
  rejected: "Rejected",
  expired: "Expired",
  over_length_limit: "Over the length limit",
  over_delivery_limit: "Over the delivery limit",
  purged: "Purged",
  moved: "Moved",
  damaged: "Damaged on disk",
  duplicate: "Duplicates dropped",
  refused: "Refused while full",
};

const causes: Record<string, string> = {
  no_dead_letter_exchange: "no dead-letter exchange is set",
  no_such_exchange: "the dead-letter exchange does not exist",
  no_route: "the dead-letter exchange routes to no queue",
  cycle: "the dead letters would go round in a cycle",
  target_full: "the dead-letter queue is full",
};

/** explain says why messages are discarded. A newer broker may know more causes. */
export const explain = (cause = ""): string => causes[cause] ?? cause;

const aboveZero = (counts: Record<string, number> = {}) => Object.entries(counts).filter(([, n]) => n > 0);

/** Removed shows why messages have left a queue, and what became of the dead ones. It omits counts of 0. */
export function Removed({ queue: q }: { queue: Queue }) {
  const removed = aboveZero(q.messages_removed);
  const discarded = aboveZero(q.messages_discarded);
  if (removed.length + discarded.length === 0) return null;
  const bound = (why: string) => (why === "damaged" && q.damaged_at_least ? "at least " : "");
  return (
    <Section title="Removed from the queue">
      <List
        items={[
          ...removed.map(([why, n]): [string, string] => [reasons[why] ?? why, bound(why) + count(n)]),
          ["Dead letters delivered", q.dead_letters_delivered > 0 && count(q.dead_letters_delivered)],
          [
            "Discarded",
            discarded.length > 0 &&
              discarded.map(([cause, n]) => (
                <div key={cause}>
                  {count(n)}, because {explain(cause)}
                </div>
              )),
          ],
        ]}
      />
    </Section>
  );
}

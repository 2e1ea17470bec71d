// The messages that queues lose to a policy's length limits.
import { call } from "../api";
import { count, plural } from "../format";

const named = 5;

/** lossesOf says how many messages the queues drop once the policy is in force. It returns "" if they drop none. */
export async function lossesOf(path: string, policy: unknown): Promise<string> {
  const losses = await call<{ queue: string; dropped: number; estimated: boolean }[]>("POST", `${path}/losses`, policy);
  if (losses.length === 0) return "";
  losses.sort((a, b) => b.dropped - a.dropped);
  const sum = losses.reduce((sum, loss) => sum + loss.dropped, 0);
  const each = losses.slice(0, named).map((loss) => `${count(loss.dropped)} from “${loss.queue}”`);
  if (losses.length > named) each.push(`the others from ${plural(losses.length - named, "more queue")}`);
  const about = losses.some((loss) => loss.estimated) ? "about " : "";
  return `This limit removes ${about}${plural(sum, "message")} at once: ${each.join(", ")}.`;
}

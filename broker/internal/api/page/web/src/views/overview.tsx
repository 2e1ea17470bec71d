import { Chart, type Line, usePeriod } from "../chart";
import { count, rate } from "../format";
import { usePoll } from "../poll";
import type { History, Overview as Totals } from "../types";

/** average formats a rate that may be an average over minutes, so that a few messages don't look like none. */
const average = (perSecond: number): string => (perSecond > 0 && perSecond < 0.05 ? "< 0.1/s" : rate(perSecond));

/** Overview shows the backlog and the rates of the whole cluster, in the vhosts that the user may see. */
export function Overview() {
  const { span, step, control } = usePeriod();
  const totals = usePoll<Totals>("overview?columns=queue_totals,object_totals").data;
  const { data: history, failure } = usePoll<History>(`history?age=${span}&incr=${step}`);
  const line = (name: string, values: number[] = []): Line => ({
    name,
    points: values.map((n, i) => [history?.timestamps[i] ?? 0, n]),
  });
  const delayed = history?.messages_delayed.some((n) => n > 0) ? [line("Delayed", history.messages_delayed)] : [];
  return (
    <section class="overview" aria-label="Overview">
      <div class="bar">
        <Numbers totals={totals} rates={history?.current} />
        <span class="space" />
        {control}
      </div>
      <div class="charts">
        <Chart
          title="Backlog"
          show={count}
          lines={[
            line("Ready", history?.messages_ready),
            line("Unacked", history?.messages_unacknowledged),
            ...delayed,
          ]}
        />
        <Chart
          title="Rates"
          show={average}
          lines={[
            line("In", history?.publish_rate),
            line("Out", history?.deliver_get_rate),
            line("Acked", history?.ack_rate),
          ]}
        />
        <Chart
          title="Failures"
          show={average}
          lines={[line("Redelivered", history?.redeliver_rate), line("Unroutable", history?.unroutable_rate)]}
        />
      </div>
      {history?.uncounted_brokers && (
        <p class="muted">
          The rates leave out the clients of {history.uncounted_brokers.join(", ")}: no answer, or an older release.
        </p>
      )}
      {!!failure?.status && <p class="muted">The charts are not up to date: {failure.message}</p>}
    </section>
  );
}

/** Numbers shows the present values. A narrow screen leaves out the rates, which the charts' legends have too. */
function Numbers({ totals, rates }: { totals: Totals | undefined; rates: History["current"] }) {
  if (!totals) return <div class="totals" />;
  const { queue_totals: messages, object_totals: objects } = totals;
  const numbers: [name: string, value: string, wide?: boolean][] = [
    ["Ready", count(messages.messages_ready ?? 0)],
    ["Unacked", count(messages.messages_unacknowledged ?? 0)],
    ["Published", rate(rates?.publish_rate), true],
    ["Delivered", rate(rates?.deliver_get_rate), true],
    ["Acknowledged", rate(rates?.ack_rate), true],
    ["Connections", count(objects.connections)],
    ["Consumers", count(objects.consumers)],
  ];
  if (messages.messages_delayed > 0) numbers.splice(2, 0, ["Delayed", count(messages.messages_delayed)]);
  return (
    <dl class="totals">
      {numbers.map(([name, value, wide]) => (
        <div key={name} class={wide ? "wide" : undefined}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

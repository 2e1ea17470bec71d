import { useRef, useState } from "preact/hooks";
import { Button } from "./controls";
import { moment } from "./format";

export interface Line {
  name: string;
  points: [time: number, value: number][]; // the oldest first
  now?: number; // the present value, if the last point may be older
}

/** periods holds each period's time span and the interval between its points, in seconds. */
const periods = { "10 minutes": [600, 5], "1 hour": [3600, 60], "1 day": [86_400, 600] } as const;
type Period = keyof typeof periods;

/** chosen is the last selected period. It is kept when the user opens another view. */
let chosen: Period = "10 minutes";

/** usePeriod returns the period that a view's charts show, and the control that switches it. */
export function usePeriod() {
  const [period, choose] = useState(chosen);
  const [span, step] = periods[period];
  const control = (
    <fieldset class="segments" aria-label="Time that the charts show">
      {Object.keys(periods).map((name) => (
        <Button
          key={name}
          aria-pressed={name === period}
          onClick={() => {
            chosen = name as Period;
            choose(chosen);
          }}
        >
          {name}
        </Button>
      ))}
    </fieldset>
  );
  return { span, step, control };
}

const width = 600;
const height = 150;

/** ceiling rounds up to 1, 2 or 5 times a power of ten. */
export function ceiling(n: number): number {
  const power = 10 ** Math.floor(Math.log10(Math.max(n, 1)));
  return ([1, 2, 5, 10].find((step) => step * power >= n) ?? 10) * power;
}

/** Chart draws up to four lines over time. */
export function Chart({
  title,
  lines,
  show,
  empty = "No data yet.",
}: {
  title: string;
  lines: Line[];
  show: (n: number) => string;
  empty?: string;
}) {
  const [at, setAt] = useState<number>();
  const plot = useRef<SVGSVGElement>(null);
  const times = lines[0]?.points.map(([t]) => t) ?? [];
  const first = times[0] ?? 0;
  const span = Math.max((times.at(-1) ?? 0) - first, 1);
  const top = ceiling(Math.max(...lines.flatMap((l) => l.points.map(([, v]) => v)), 0));
  const x = (t: number) => ((t - first) / span) * width;
  const y = (v: number) => height - (v / top) * height;
  const shown = at ?? times.length - 1;
  const follow = (clientX: number) => {
    const box = plot.current?.getBoundingClientRect();
    if (!box || times.length === 0) return;
    const pointed = first + ((clientX - box.left) / box.width) * span;
    const distances = times.map((t) => Math.abs(t - pointed)); // The points may be unevenly spaced.
    setAt(distances.indexOf(Math.min(...distances)));
  };
  const present = (l: Line) => l.now ?? l.points.at(-1)?.[1] ?? 0;
  const now = lines.map((l) => `${l.name} ${show(present(l))}`).join(", ");
  return (
    <figure class="chart">
      <figcaption>
        <span>{title}</span>
        <span class="legend">
          {lines.map((l, i) => (
            <span key={l.name} class={`line${i}`}>
              {l.name} <b>{show(at === undefined ? present(l) : (l.points[at]?.[1] ?? 0))}</b>
            </span>
          ))}
        </span>
      </figcaption>
      <div class="plot">
        <span class="top">{show(top)}</span>
        <svg
          ref={plot}
          viewBox={`0 0 ${width} ${height}`}
          preserveAspectRatio="none"
          role="img"
          aria-label={`${title}: now ${now}; the highest is below ${show(top)}`}
          onPointerMove={(e) => follow(e.clientX)}
          onPointerLeave={() => setAt(undefined)}
        >
          <line class="grid" x1="0" x2={width} y1={height / 2} y2={height / 2} />
          {lines.map((l, i) => (
            <path
              key={l.name}
              class={`line${i}`}
              d={l.points.map(([t, v], n) => `${n ? "L" : "M"}${x(t)} ${y(v)}`).join("")}
            />
          ))}
          {at !== undefined && times[at] !== undefined && (
            <line class="cursor" x1={x(times[at])} x2={x(times[at])} y1="0" y2={height} />
          )}
        </svg>
        {times.length < 2 && <span class="none">{empty}</span>}
      </div>
      <div class="axis">
        <span>{times.length > 1 && moment(first)}</span>
        <span>{times.length > 1 && moment(times[shown] ?? first + span)}</span>
      </div>
    </figure>
  );
}

type Figures = Record<string, number | undefined>; // by the name of their line; undefined if unknown

/** livePoints bounds the points of a live chart. That is an hour of polls. */
const livePoints = 720;

/** LiveCharts draws figures of which the brokers keep no history. It adds a point whenever the time "at" changes. */
export function LiveCharts({
  at = 0,
  charts,
}: {
  at: number | undefined;
  charts: [title: string, show: (n: number) => string, now: Figures][];
}) {
  const samples = useRef<[time: number, figures: Figures][]>([]).current;
  if (samples.at(-1)?.[0] !== at) samples.push([at, Object.assign({}, ...charts.map(([, , now]) => now))]);
  if (samples.length > livePoints) samples.shift();
  const lines = (names: string[]): Line[] => {
    const known = samples.filter(([, figures]) => names.every((name) => figures[name] !== undefined));
    return names.map((name) => ({ name, points: known.map(([time, figures]) => [time, figures[name] ?? 0]) }));
  };
  return (
    <div class="charts">
      {charts.map(([title, show, now]) => (
        <Chart key={title} title={title} show={show} lines={lines(Object.keys(now))} empty="The chart begins now." />
      ))}
    </div>
  );
}

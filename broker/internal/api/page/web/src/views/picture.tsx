import { useState } from "preact/hooks";
import { at, call } from "../api";
import { Confirm } from "../consent";
import { Button, Search } from "../controls";
import { count, exchangeName, plural, value } from "../format";
import { link } from "../route";
import type { Binding, Exchange } from "../types";
import { Badge, Empty } from "../ui";

/** few is how many bindings get a line of their own on each side. More go into a box, which shows up to most. */
const few = 8;
const most = 300;
const step = 44;

/** routesAs returns the type as which an exchange routes. */
export const routesAs = (x: Exchange) =>
  x.type === "x-delayed-message" ? String(x.arguments["x-delayed-type"]) : x.type;

/** withoutKey says what a binding without a key matches, for the types in which that is not the empty key. */
const withoutKey: Record<string, string> = {
  fanout: "every message",
  headers: "every message",
  "x-recent-history": "every message",
  "x-message-deduplication": "every message",
  "x-modulus-hash": "an equal share",
  "x-random": "an equal share",
  "x-local-random": "a share",
};

/** conditionOf returns a binding's key and arguments, or "" if it has none. */
export const conditionOf = (b: Binding): string =>
  [b.routing_key, ...Object.entries(b.arguments).map(([k, v]) => `${k}=${value(v)}`)].filter(Boolean).join(", ");

/** bindingText describes the messages that a binding matches at an exchange of the given type. */
export const bindingText = (b: Binding, type: string): string =>
  type === "x-consistent-hash" ? `weight ${conditionOf(b)}` : conditionOf(b) || withoutKey[type] || "the empty key";

interface End {
  name: string;
  href: string;
  bindings: Binding[];
}

type Side = "source" | "destination";

/** ends groups bindings by their source or destination, in the order of the names. */
function ends(bindings: Binding[], side: Side): End[] {
  const found = new Map<string, End>();
  for (const b of bindings) {
    const kind = side === "source" || b.destination_type === "exchange" ? "exchanges" : "queues";
    const href = link([kind, b.vhost, b[side] || "amq.default"]);
    const end = found.get(href) ?? { name: b[side], href, bindings: [] };
    end.bindings.push(b);
    found.set(href, end);
  }
  return [...found.values()].sort((a, b) => byName(a.name, b.name));
}

const byName = new Intl.Collator(undefined, { numeric: true }).compare;

/** Picture shows where an exchange's messages come from and where they go. */
export function Picture({
  exchange: x,
  into,
  out,
  mayUnbind,
}: {
  exchange: Exchange;
  into: Binding[];
  out: Binding[];
  mayUnbind: boolean;
}) {
  const [asked, ask] = useState<Binding>();
  if (out.length === 0 && into.length === 0) {
    return (
      <Empty title="Nothing is bound to this exchange.">
        {!x.alternate_exchange && "Published messages go nowhere until a queue is bound."}
      </Empty>
    );
  }
  const lines = (bindings: Binding[], side: Side) => (bindings.length > few ? 1 : ends(bindings, side).length);
  const left = lines(into, "source");
  const right = lines(out, "destination");
  const crowded = into.length > few || out.length > few;
  const type = routesAs(x);
  return (
    <>
      <div class={crowded ? "picture crowded" : "picture"} style={{ "--height": `${Math.max(left, right) * step}px` }}>
        {left > 0 && (
          <>
            <Ends bindings={into} side="source" type={type} />
            <Fan from={left} to={1} />
          </>
        )}
        <strong>{x.name}</strong>
        <Fan from={1} to={right} />
        <Ends bindings={out} side="destination" type={type} unbind={mayUnbind ? ask : undefined} />
      </div>
      {asked && <Unbind binding={asked} text={bindingText(asked, type)} close={() => ask(undefined)} />}
    </>
  );
}

/** Fan draws a line from each of the evenly spread points on its left to each on its right. */
function Fan({ from, to }: { from: number; to: number }) {
  const places = (n: number) => Array.from({ length: n }, (_, i) => (100 / n) * (i + 0.5));
  const lines = places(from).flatMap((a) => places(to).map((b) => `M0 ${a}C50 ${a} 50 ${b} 100 ${b}`));
  return (
    <svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">
      <path d={lines.join("")} />
    </svg>
  );
}

interface EndsProps {
  bindings: Binding[];
  side: Side;
  type: string;
  unbind?: (b: Binding) => void;
}

/** Ends lists one side of the picture. Many bindings go into a box with a filter, one binding to a line. */
function Ends({ bindings, ...props }: EndsProps) {
  const [filter, setFilter] = useState("");
  const { side, type } = props;
  const label = side === "source" ? "Exchanges that lead here" : "Destinations";
  const list = (shown: End[]) => (
    <ul aria-label={label}>
      {shown.map((end) => (
        <Entry key={end.href + end.bindings[0]?.properties_key} end={end} {...props} />
      ))}
    </ul>
  );
  if (bindings.length <= few) return list(ends(bindings, side));
  const words = filter.toLowerCase().split(" ");
  const matches = (b: Binding) => words.every((w) => `${b[side]} ${bindingText(b, type)}`.toLowerCase().includes(w));
  const found = ends(bindings.filter(matches), side).flatMap((end) =>
    end.bindings.map((b) => ({ ...end, bindings: [b] })),
  );
  return (
    <div class="box">
      <div class="bar">
        <Search
          placeholder="Filter by name or key"
          aria-label={`Filter the ${label.toLowerCase()}`}
          value={filter}
          set={setFilter}
        />
        <span class="muted" role="status">
          {found.length < bindings.length && `${count(found.length)} of `}
          {plural(bindings.length, "binding")}
          {found.length > most && `; the first ${count(most)} are shown`}
        </span>
      </div>
      <div class="rows">{list(found.slice(0, most))}</div>
    </div>
  );
}

function Entry({ end, side, type, unbind }: { end: End } & Omit<EndsProps, "bindings">) {
  return (
    <li>
      <a href={end.href}>{exchangeName(end.name)}</a>
      {side === "destination" && end.bindings[0]?.destination_type === "exchange" && <Badge>exchange</Badge>}
      {end.bindings.map((b) => (
        <span key={b.properties_key} class="binding">
          <code>{bindingText(b, type)}</code>
          {unbind && (
            <Button
              class="quiet"
              aria-label={`Unbind ${end.name} from ${bindingText(b, type)}`}
              onClick={() => unbind(b)}
            >
              ✕
            </Button>
          )}
        </span>
      ))}
    </li>
  );
}

export function Unbind({
  binding: b,
  text,
  close,
}: {
  binding: Binding;
  text: string; // describes the messages that the binding matches
  close: () => void;
}) {
  const kind = b.destination_type === "queue" ? "q" : "e";
  const key = b.properties_key.replaceAll(".", "%2E"); // A browser would resolve the keys “.” and “..”.
  const path = at`bindings/${b.vhost}/e/${b.source}/${kind}/${b.destination}/${key}`;
  return (
    <Confirm
      title={`Unbind “${b.destination}”?`}
      submit="Unbind"
      changes={[["DELETE", path]]}
      close={close}
      done={`Unbound “${b.destination}”.`}
      action={async () => {
        await call("DELETE", path);
      }}
    >
      <p>
        It gets no more messages from “{b.source}” with <code>{text}</code>.
      </p>
    </Confirm>
  );
}

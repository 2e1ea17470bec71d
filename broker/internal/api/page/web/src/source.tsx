// The broker that the page comes from, and the way to the others.
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { contact } from "./api";
import { isProxied, type Other, others, remember } from "./brokers";
import { clock } from "./format";
import { Menu } from "./menu";
import { usePoll } from "./poll";
import { link, type Route } from "./route";
import type { BrokerPage } from "./types";

export interface Source {
  name: string; // of the broker that answered last
  silentSince: number; // 0 while it answers
  others: Other[];
  proxied: boolean;
}

/** useSource learns the other brokers' addresses while this broker answers, and keeps them when it stops. */
export function useSource(): Source {
  const [{ broker: name, silentSince }, set] = useState({ ...contact });
  useEffect(() => {
    const changed = () => set({ ...contact });
    changed();
    addEventListener(contact.event, changed);
    return () => removeEventListener(contact.event, changed);
  }, []);
  const known = useRef<BrokerPage[]>([]);
  const { data } = usePoll<BrokerPage[]>("pages", known.current.some((b) => !b.listeners) ? 10_000 : 60_000);
  known.current = useMemo(() => (data ? remember(known.current, data) : known.current), [data]);
  const own = known.current.find((b) => b.name === name);
  return {
    name,
    silentSince,
    others: others(known.current, name, location),
    proxied: !!own && isProxied(own, location),
  };
}

/** Others links to the current view on each other broker. */
function Others({ source, route }: { source: Source; route: Route }) {
  const view = link(route.path, Object.fromEntries(route.query));
  return (
    <>
      <ul class="others" aria-label="This view on other brokers">
        {source.others.map(({ name, origin, why }) => (
          <li key={name}>
            {origin ? (
              <a href={`${origin}/${view}`}>
                <b>{name}</b> {origin}
              </a>
            ) : (
              <>
                <b>{name}</b> {why}
              </>
            )}
          </li>
        ))}
      </ul>
      {source.proxied && <small>These are the brokers' own addresses, without your proxy or forwarded port.</small>}
    </>
  );
}

/** BrokerName names the broker that the view comes from. In a cluster, it opens a list of the others. */
export function BrokerName({ source, route }: { source: Source; route: Route }) {
  if (!source.name) return null;
  const title = (
    <>
      <span class="muted">from</span> {source.name}
    </>
  );
  return (
    <div class="source" title={`This view comes from broker ${source.name}`}>
      {source.others.length === 0 ? (
        title
      ) : (
        <Menu title={title}>
          <span class="muted">Open this view on</span>
          <Others source={source} route={route} />
        </Menu>
      )}
    </div>
  );
}

/** Silence warns that the data is stale because the broker does not respond, and offers the other brokers. */
export function Silence({ source, route }: { source: Source; route: Route }) {
  if (!source.silentSince) return null;
  return (
    <div class="trouble silence" role="alert">
      <b>
        {source.name ? `Broker ${source.name}` : "This broker"} has not answered since {clock(source.silentSince)}.
      </b>{" "}
      The data may be outdated. The page keeps trying.
      {source.others.length > 0 && (
        <>
          {" "}
          Open this view on another broker:
          <Others source={source} route={route} />
        </>
      )}
    </div>
  );
}

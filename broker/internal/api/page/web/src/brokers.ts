// The addresses at which this browser can reach the page of each broker.
import type { BrokerPage, Listener } from "./types";

/** Place is the part of the browser's location that says how it reached the page. */
export type Place = Pick<Location, "protocol" | "hostname" | "port" | "pathname">;

/** Other is another broker. It has either the origin of its page, or the reason why this browser can't open it. */
export interface Other {
  name: string;
  origin?: string;
  why?: string;
}

const isLoopback = (host: string) => /^(localhost|127\.[\d.]+|\[?::1\]?)$/.test(host);
const isWildcard = (host: string) => host === "" || host === "0.0.0.0" || host === "::";
const sameMachine = (a: BrokerPage, b: BrokerPage) => a.host === b.host || (isLoopback(a.host) && isLoopback(b.host));

/** remember returns the fresh list, in which a broker that did not answer keeps its last known listeners. */
export const remember = (known: BrokerPage[], fresh: BrokerPage[]): BrokerPage[] =>
  fresh.map((b) => ({ ...b, listeners: b.listeners ?? known.find((k) => k.name === b.name)?.listeners ?? null }));

/** isProxied reports whether the browser reached the broker through a proxy or a forwarded port. */
export function isProxied(own: BrokerPage, place: Place): boolean {
  const port = Number(place.port || (place.protocol === "https:" ? 443 : 80));
  const direct = own.listeners?.some((l) => `${l.protocol}:` === place.protocol && l.port === port);
  return !direct || !["/", "/index.html"].includes(place.pathname);
}

/** hostOf returns the host under which the browser reaches another broker's listener, or "" if there is none. */
function hostOf(listener: Listener, other: BrokerPage, own: BrokerPage, place: Place): string {
  const bound = listener.ip_address;
  const beside = sameMachine(own, other);
  // The browser's own name for the machine is known to work, fits the certificate, and keeps the session's cookie.
  if (isLoopback(bound)) return beside && isLoopback(place.hostname) ? place.hostname : "";
  if (!isWildcard(bound)) return bound;
  if (beside && (!isProxied(own, place) || isLoopback(other.host))) return place.hostname;
  return other.host;
}

/** others lists all brokers but one. A page that uses HTTPS prefers HTTPS, and one that uses HTTP prefers HTTP. */
export function others(all: BrokerPage[], name: string, place: Place): Other[] {
  const own = all.find((b) => b.name === name);
  if (!own) return [];
  const rank = (l: Listener) => (`${l.protocol}:` === place.protocol ? 0 : 1);
  return all
    .filter((b) => b !== own)
    .map((b) => {
      if (!b.listeners) return { name: b.name, why: "has not answered" };
      for (const l of b.listeners.toSorted((x, y) => rank(x) - rank(y))) {
        const host = hostOf(l, b, own, place).replace(/^[^[].*:.*$|^:.*$/, "[$&]");
        if (host) return { name: b.name, origin: `${l.protocol}://${host}:${l.port}` };
      }
      return { name: b.name, why: b.listeners.length > 0 ? "serves the page only on its own machine" : "has no page" };
    });
}

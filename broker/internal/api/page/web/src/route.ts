import { useEffect, useState } from "preact/hooks";

// The route is the part of the URL after "#". Paths match RabbitMQ's management UI, so that bookmarks
// keep working: #/queues/VHOST/NAME.

export interface Route {
  path: string[];
  query: URLSearchParams;
}

export function parse(hash: string): Route {
  const [path = "", query = ""] = hash.replace(/^#?\/?/, "").split(/\?(.*)/s);
  const parts = path === "" ? [] : path.split("/");
  return { path: parts.map(decode), query: new URLSearchParams(query) };
}

export function decode(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

export function link(path: string[], query: Record<string, string | undefined> = {}): string {
  const wanted = Object.entries(query).filter((pair): pair is [string, string] => !!pair[1]);
  const search = new URLSearchParams(wanted).toString();
  return `#/${path.map(encodeURIComponent).join("/")}${search ? `?${search}` : ""}`;
}

export function useRoute(): Route {
  const [route, set] = useState(() => parse(location.hash));
  useEffect(() => {
    const changed = () => set(parse(location.hash));
    addEventListener("hashchange", changed);
    return () => removeEventListener("hashchange", changed);
  }, []);
  return route;
}

/** amend changes query parameters of the route; "" removes one. With remember it adds a history entry, so that
 * the Back button undoes the change. */
export function amend(change: Record<string, string>, remember = false): void {
  const { path, query } = parse(location.hash);
  const next = link(path, { ...Object.fromEntries(query), ...change });
  if (next === location.hash) return;
  if (remember) {
    location.hash = next;
    return;
  }
  history.replaceState(null, "", next);
  dispatchEvent(new HashChangeEvent("hashchange"));
}

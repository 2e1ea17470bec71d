import { useEffect, useState } from "preact/hooks";
import { at, call, type Failure } from "../api";

/** Named is a queue or an exchange. */
export interface Named {
  name: string;
  type: string;
  policy?: string | null;
  operator_policy?: string | null;
}

export interface Names {
  items: Named[];
  complete: boolean; // items holds every match
  total: number; // the number of matches
  failure?: Failure;
  current: boolean; // this is the answer for the present text, not for an earlier one
}

/** useNames looks up the queues or exchanges that match a text, once the user pauses typing. */
export function useNames(
  kind: "queues" | "exchanges" | undefined,
  vhost: string,
  text: string,
  regex = false,
  most = 20,
): Names {
  const query = `?page=1&page_size=${most}&columns=name,type,policy,operator_policy&use_regex=${regex}&name=`;
  const path = kind && `${kind}/${at`${vhost}`}${query}${at`${text}`}`;
  const [found, set] = useState<{ path?: string; items: Named[]; filtered_count: number; failure?: Failure }>();
  useEffect(() => {
    if (!path) return;
    let wanted = true;
    const timer = setTimeout(async () => {
      const page = await call<{ items: Named[]; filtered_count: number }>("GET", path).catch((failure: Failure) => ({
        items: [],
        filtered_count: 0,
        failure,
      }));
      if (wanted) set({ ...page, path });
    }, 150);
    return () => {
      wanted = false;
      clearTimeout(timer);
    };
  }, [path]);
  const { items = [], filtered_count: total = 0, failure } = (path && found) || {};
  return { items, total, failure, complete: !failure && items.length === total, current: found?.path === path };
}

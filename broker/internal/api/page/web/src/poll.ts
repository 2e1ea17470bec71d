import { useEffect, useState } from "preact/hooks";
import { Failure, look } from "./api";

/**
 * atMost is the fraction of the brokers' time that one polled request may use. The first view polls six.
 * Expensive requests are therefore polled less often.
 */
const atMost = 1 / 800;

const acted = "acted";

/** refresh tells all views that the user has acted. An action that has failed may have changed something too. */
export function refresh(): void {
  dispatchEvent(new Event(acted));
}

/** useActions counts the user's actions. An answer that is not polled is outdated once the count has changed. */
export function useActions(): number {
  const [actions, set] = useState(0);
  useEffect(() => {
    const add = () => set((n) => n + 1);
    addEventListener(acted, add);
    return () => removeEventListener(acted, add);
  }, []);
  return actions;
}

export interface Poll<T> {
  data: T | undefined; // the last response; it may still be for the previous path
  path: string | undefined; // the path that data belongs to
  at: number | undefined; // when data arrived
  missing?: string; // the brokers whose part data lacks
  failure: Failure | undefined; // of the last request
}

/** usePoll fetches a path periodically while the page is visible, and after each of the user's actions. */
export function usePoll<T>(path: string | undefined, every = 5000): Poll<T> {
  const [state, set] = useState<{ data?: T; path?: string; at?: number; missing?: string; failure?: Failure }>({});
  useEffect(() => {
    if (path === undefined) return;
    const ending = new AbortController();
    let timer = 0;
    let asking = false;
    let again = false; // a refresh was requested during a request, whose response may be outdated
    let last = 0; // the broker's time for the previous response
    const ask = async () => {
      clearTimeout(timer);
      if (document.hidden) return; // Polling resumes when the page becomes visible.
      again = asking;
      if (asking) return;
      asking = true;
      let took = 0;
      let signedOut = false;
      try {
        const answer = await look<T>(path, ending.signal);
        took = answer.took;
        if (!ending.signal.aborted) set({ data: answer.data, path, at: Date.now(), missing: answer.missing });
      } catch (e) {
        if (!ending.signal.aborted) {
          const failure = e instanceof Failure ? e : new Failure(0, String(e));
          signedOut = failure.ended;
          const refused = failure.status >= 400 && failure.status < 500 && failure.status !== 401;
          if (!signedOut) set((before) => (refused ? { failure } : { ...before, failure }));
        }
      }
      asking = false;
      if (signedOut) return; // Polling resumes after the next sign-in.
      const cost = Math.min(last, took); // Ignore a single slow response; it may have waited for a CPU.
      last = took;
      const rest = Math.min(Math.max(every, cost / atMost), 60_000);
      if (!ending.signal.aborted) timer = window.setTimeout(ask, again ? 0 : rest);
    };
    document.addEventListener("visibilitychange", ask);
    addEventListener(acted, ask);
    ask();
    return () => {
      ending.abort();
      clearTimeout(timer);
      document.removeEventListener("visibilitychange", ask);
      removeEventListener(acted, ask);
    };
  }, [path, every]);
  const { data, path: of, at, missing, failure } = state;
  return { data, path: of, at, missing, failure };
}

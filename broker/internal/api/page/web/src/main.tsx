import { options, render } from "preact";
import { useCallback, useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { ownPath, withoutView } from "./addresses";
import { call, Failure, loadRights, onSignedOut, type Rights } from "./api";
import { type App, AppContext } from "./app";
import { Button } from "./controls";
import { Login, noteSignOut, restoreView, SignInAgain } from "./login";
import { refresh, usePoll } from "./poll";
import { link, type Route, useRoute } from "./route";
import { BrokerName, Silence, useSource } from "./source";
import type { Broker, Cluster as ClusterInfo } from "./types";
import { Empty } from "./ui";
import { Admin, isAdmin } from "./views/admin";
import { Channel } from "./views/channel";
import { advice, Cluster, hasMajority } from "./views/cluster";
import { Connection, Connections } from "./views/connections";
import { Devices } from "./views/devices/devices";
import { Events } from "./views/events";
import { Exchange, Exchanges } from "./views/exchanges";
import { Links } from "./views/links";
import { Queue } from "./views/queue";
import { Queues } from "./views/queues";
import { Stories } from "./views/stories";
import { Traces } from "./views/traces";
import { showControls } from "./visible";

function Shown({ route }: { route: Route }) {
  const [first = "", second] = route.path;
  const key = route.path.join("\n");
  const isList = second === undefined;
  switch (first) {
    case "queues":
      return isList ? <Queues route={route} /> : <Queue key={key} route={route} />;
    case "connections":
      return isList ? <Connections route={route} /> : <Connection key={key} route={route} />;
    case "channels":
      return isList ? <Connections route={route} /> : <Channel key={key} route={route} />;
    case "consumers":
      return <Connections route={route} />;
    case "devices":
      return <Devices key={key} route={route} />;
    case "exchanges":
      return isList ? <Exchanges route={route} /> : <Exchange key={key} route={route} />;
    case "traces":
      return isList ? <Traces route={route} /> : <Stories key={key} route={route} />;
    case "links":
      return <Links route={route} />;
    case "events":
      return <Events route={route} />;
    case "cluster":
      return <Cluster key={key} name={second} />;
  }
  if (isAdmin(first)) return <Admin key={key} route={route} />;
  const [title, instead] = withoutView.get(first) ?? ["There is no such page."];
  return <Empty title={title}>{instead}</Empty>;
}

/** Troubles shows urgent problems of the cluster. */
function Troubles() {
  const { data } = usePoll<ClusterInfo>("cluster", 10_000);
  const brokers = data?.brokers.filter((b) => b.state !== "removed") ?? [];
  const down = brokers.filter((b) => !b.running);
  const alarms = new Map<string, [Broker, ...Broker[]]>(); // Brokers share a notice if their alarms and the effects are the same.
  for (const b of brokers) {
    const key = b.alarm + advice(b);
    if (b.alarm) alarms.set(key, [...(alarms.get(key) ?? []), b]);
  }
  return (
    <>
      {[...alarms].map(([key, low]) => (
        <p key={key} class="trouble" role="alert">
          <b>
            {low.map((b) => b.name).join(", ")} {low.length > 1 ? "are" : "is"} {low[0].alarm}.
          </b>{" "}
          {advice(low[0])}
        </p>
      ))}
      {down.length > 0 && (
        <p class="trouble" role="alert">
          <b>{down.map((b) => b.name).join(", ")} can't be reached.</b>{" "}
          {!hasMajority(brokers) && "There is no majority: nothing is confirmed until one of them is back. "}
          <a href={link(["cluster"])}>See the cluster</a>
        </p>
      )}
    </>
  );
}

type Theme = "" | "light" | "dark";

function useTheme(): [Theme, () => void] {
  const [theme, set] = useState<Theme>(() => (localStorage.getItem("theme") as Theme | null) ?? "");
  useEffect(() => {
    document.documentElement.style.colorScheme = theme;
    localStorage.setItem("theme", theme);
  }, [theme]);
  const dark = theme === "dark" || (theme === "" && matchMedia("(prefers-color-scheme: dark)").matches);
  return [theme, () => set(dark ? "light" : "dark")];
}

function Header({ rights, route, signOut }: { rights: Rights; route: Route; signOut: () => void }) {
  const { data } = usePoll<{ name: string }>("cluster-name", 60_000);
  const [, change] = useTheme();
  const source = useSource();
  // A cluster is named after a broker by default. That name would look like the view's source.
  const cluster = [source, ...source.others].some((b) => b.name === data?.name) ? "" : data?.name;
  const here = route.path[0] ?? "queues";
  const pages: [string, string, boolean][] = [
    ["queues", "Queues", here === "queues"],
    ["connections", "Connections", ["connections", "channels", "consumers"].includes(here)],
    ["devices", "MQTT", here === "devices"],
    ["exchanges", "Exchanges", here === "exchanges"],
    ["links", "Shovels", here === "links"],
  ];
  if (rights.monitors) pages.push(["cluster", "Cluster", here === "cluster"]);
  pages.push(["traces", "Traces", here === "traces"]);
  pages.push(["events", "Events", here === "events"]);
  pages.push([rights.administrates ? "users" : "policies", "Admin", isAdmin(here)]);
  return (
    <>
      <header class="top">
        <a class="brand" href={link(["queues"])}>
          MirrorMQ <small title={cluster}>{cluster}</small>
        </a>
        <nav aria-label="Pages">
          {pages.map(([path, title, current]) => (
            <a key={path} href={link([path])} aria-current={current ? "page" : undefined}>
              {title}
            </a>
          ))}
        </nav>
        <div class="who">
          <BrokerName source={source} route={route} />
          <Button class="quiet" aria-label="Light or dark" title="Light or dark" onClick={change}>
            ◐
          </Button>
          <span class="muted">{rights.user.name}</span>
          <Button class="quiet" onClick={signOut}>
            Sign out
          </Button>
        </div>
      </header>
      <Silence source={source} route={route} />
    </>
  );
}

interface Line {
  id: number;
  user: string; // Only this user sees it.
  text: string;
  failed: boolean;
}

function Root() {
  const [rights, setRights] = useState<Rights | null>(); // null: the user must sign in
  const [ended, end] = useState(false);
  const [failure, fail] = useState("");
  const [lines, setLines] = useState<Line[]>([]);
  const last = useRef(0);
  const typed = useRoute();
  const route = { ...typed, path: ownPath(typed.path) };
  const load = useCallback(async () => {
    try {
      setRights(await loadRights());
      end(false);
      refresh();
      fail("");
    } catch (e) {
      if (e instanceof Failure && e.status === 401) setRights((before) => before ?? null);
      else fail(e instanceof Error ? e.message : String(e));
    }
  }, []);
  useEffect(() => {
    load();
    return onSignedOut(() => end(true));
  }, [load]);
  useEffect(() => {
    if (!failure) return;
    const timer = setTimeout(load, 2000);
    return () => clearTimeout(timer);
  }, [failure, load]);
  // Nothing of one user's stay is left for the next, not even the address.
  const user = rights?.user.name;
  const former = useRef(user);
  useLayoutEffect(() => {
    if (former.current !== undefined) {
      setLines([]);
      location.replace(link([]));
    }
    former.current = user;
  }, [user]);
  const here = typed.path.join("/");
  const main = useRef<HTMLElement>(null);
  useEffect(() => {
    document.title = [here.split("/").at(-1), "MirrorMQ"].filter(Boolean).join(" – ");
    scrollTo(0, 0);
    main.current?.focus({ preventScroll: true }); // Screen readers continue from here.
    // Permissions change, as when the user creates a virtual host. The view's own requests report a failure.
    if (rights) {
      loadRights().then(
        (now) => setRights((before) => before && now),
        () => {},
      );
    }
  }, [here]);
  const app = useMemo<App | undefined>(
    () =>
      rights
        ? {
            rights,
            tell: (text, failed = false) => {
              const id = ++last.current;
              setLines((all) => [
                ...all.filter((line, i) => (line.failed ? line.text !== text : i >= all.length - 2)),
                { id, user: rights.user.name, text, failed },
              ]);
              if (!failed) setTimeout(() => setLines((all) => all.filter((line) => line.id !== id)), 6000);
            },
          }
        : undefined,
    [rights],
  );
  if (failure && !rights)
    return <Empty title="The broker can't show this yet.">{failure} The page keeps trying.</Empty>;
  if (rights === null) return <Login done={load} />;
  if (!app) return null;
  const signOut = () =>
    call("DELETE", "login").then(
      () => {
        noteSignOut();
        setRights(null);
      },
      (e: Error) => app.tell(`Signing out did not finish: ${e.message}`, true),
    );
  return (
    <AppContext.Provider key={user} value={app}>
      {/* The view stays mounted, so typed input survives if the same user signs in again. */}
      {ended && <SignInAgain done={load} />}
      <Header rights={app.rights} route={route} signOut={signOut} />
      {app.rights.monitors && <Troubles />}
      <main ref={main} tabIndex={-1}>
        <Shown route={route} />
      </main>
      <div class="lines" aria-live="polite">
        {lines
          .filter((line) => line.user === user)
          .map((line) => (
            <p key={line.id} class={line.failed ? "failed" : undefined}>
              {line.text}
              <Button class="quiet" aria-label="Close" onClick={() => setLines((all) => all.filter((l) => l !== line))}>
                ✕
              </Button>
            </p>
          ))}
      </div>
    </AppContext.Provider>
  );
}

const root = document.getElementById("root");
options.vnode = showControls;
restoreView();
if (root) render(<Root />, root);

import { useApp } from "../../app";
import { usePoll } from "../../poll";
import { link, type Route } from "../../route";
import { Loaded } from "../../ui";
import { Limits } from "./limits";
import { Retained } from "./retained";
import { Session, Sessions } from "./sessions";

const tabs = { sessions: "Sessions", retained: "Retained messages" };

/** Devices shows the sessions and the retained messages of MQTT. */
export function Devices({ route: { path, query } }: { route: Route }) {
  const { rights } = useApp();
  const [, tab = rights.monitors ? "sessions" : "retained", chosen, client] = path;
  const poll = usePoll<{ name: string }[]>("vhosts?columns=name", 60_000);
  const vhosts = poll.data?.map((v) => v.name) ?? [];
  const fallback = vhosts.includes("/") ? "/" : (vhosts[0] ?? "/");
  const offersAll = tab === "sessions" && vhosts.length > 1;
  const vhost = chosen ?? (offersAll ? "" : fallback);
  const linkTo = (to: string, within = "") => link(within ? ["devices", to, within] : ["devices", to]);
  if (client !== undefined) return <Session vhost={vhost} client={client} />;
  return (
    <div class="devices">
      <div class="bar">
        <h1>MQTT</h1>
        <nav class="segments" aria-label="Sections">
          {Object.entries(tabs)
            .filter(([name]) => rights.monitors || name === "retained")
            .map(([name, title]) => (
              <a key={name} href={linkTo(name, chosen)} aria-current={name === tab ? "page" : undefined}>
                {title}
              </a>
            ))}
        </nav>
        {vhosts.length > 1 && (
          <select
            aria-label="Virtual host"
            value={vhost}
            onChange={(e) => {
              const kept = new URLSearchParams([...query].filter(([name]) => name !== "page"));
              location.hash = `${linkTo(tab, e.currentTarget.value)}?${kept}`;
            }}
          >
            {offersAll && <option value="">All virtual hosts</option>}
            {vhosts.map((name) => (
              <option key={name} value={name} selected={name === vhost}>
                {name}
              </option>
            ))}
          </select>
        )}
        {rights.monitors && <Limits tab={tab} />}
      </div>
      <Loaded poll={poll}>
        {() =>
          tab === "sessions" ? <Sessions vhost={vhost} query={query} /> : <Retained vhost={vhost} query={query} />
        }
      </Loaded>
    </div>
  );
}

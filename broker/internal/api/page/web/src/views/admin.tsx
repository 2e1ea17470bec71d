import { useApp } from "../app";
import { link, type Route } from "../route";
import { Crumb, Empty } from "../ui";
import { ClusterName, Definitions } from "./definitions";
import { Policies } from "./policies";
import { Permissions, Users } from "./users";
import { Vhosts } from "./vhosts";

const pages = {
  users: "Users",
  vhosts: "Virtual hosts",
  policies: "Policies",
  limits: "Limits",
  definitions: "Definitions",
  "cluster-name": "Cluster name",
} as const;
type Name = keyof typeof pages;

export const isAdmin = (name: string | undefined): boolean => !!name && Object.hasOwn(pages, name);

/** Section shows a list. With names, it shows only that user, that virtual host, or that virtual host's policy. */
function Section({ page, names: [first, second] }: { page: Name; names: string[] }) {
  switch (page) {
    case "users":
      return <Users name={first} />;
    case "vhosts":
      return (
        <>
          <Vhosts name={first} />
          {first && <Permissions vhost={first} />}
        </>
      );
    case "policies":
      return <Policies vhost={first} name={second} />;
    case "limits":
      return (
        <>
          <Vhosts forLimits />
          <Users forLimits />
        </>
      );
    case "definitions":
      return <Definitions />;
    case "cluster-name":
      return <ClusterName />;
  }
}

export function Admin({ route: { path } }: { route: Route }) {
  const { rights } = useApp();
  const page = path[0] as Name;
  const names = path.slice(1);
  const allows = (name: string) => rights.administrates || name === "policies";
  // RabbitMQ's users look for federation here.
  const offered = [...Object.entries(pages).filter(([name]) => allows(name)), ["links", "Federation"]];
  return (
    <>
      {names.length > 0 && <Crumb to={page} title={pages[page]} />}
      <div class="bar">
        <h1>{names.at(-1) ?? pages[page]}</h1>
        {names.length === 0 && (
          <nav class="segments" aria-label="Admin sections">
            {offered.map(([name = "", title]) => (
              <a key={name} href={link([name])} aria-current={name === page ? "page" : undefined}>
                {title}
              </a>
            ))}
          </nav>
        )}
        {page === "users" && names[0] && (
          <a href={link(["connections"], { user: names[0] })}>Connections of this user</a>
        )}
        {page === "vhosts" && names[0] && <a href={link(["queues"], { vhost: names[0] })}>Its queues</a>}
      </div>
      {allows(page) ? <Section page={page} names={names} /> : <Empty title="This is for administrators." />}
    </>
  );
}

import { useApp } from "../app";
import { link, type Route } from "../route";
import { Empty } from "../ui";
import { Definitions } from "./definitions";
import { Policies } from "./policies";
import { Users } from "./users";
import { Vhosts } from "./vhosts";

const pages = { users: "Users", vhosts: "Virtual hosts", policies: "Policies", definitions: "Definitions" } as const;
type Name = keyof typeof pages;

export const isAdmin = (name: string | undefined): boolean => !!name && Object.hasOwn(pages, name);

export function Admin({ route }: { route: Route }) {
  const { rights } = useApp();
  const name = (route.path[0] ?? "policies") as Name;
  const allowed = rights.administrates || name === "policies";
  const offered = Object.entries(pages).filter(([page]) => rights.administrates || page === "policies");
  return (
    <>
      <div class="bar">
        <h1>{pages[name]}</h1>
        <nav class="segments" aria-label="Admin sections">
          {offered.map(([path, title]) => (
            <a key={path} href={link([path])} aria-current={path === name ? "page" : undefined}>
              {title}
            </a>
          ))}
        </nav>
      </div>
      {!allowed && <Empty title="This is for administrators." />}
      {allowed && name === "users" && <Users />}
      {allowed && name === "vhosts" && <Vhosts />}
      {name === "policies" && <Policies />}
      {allowed && name === "definitions" && <Definitions />}
    </>
  );
}

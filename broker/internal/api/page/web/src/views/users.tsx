import { useState } from "preact/hooks";
import { at, call, mustBeNew } from "../api";
import { useApp } from "../app";
import { useConsent } from "../consent";
import { Choice, Dialog, Field, Form, NameField, useVhost } from "../form";
import { usePoll } from "../poll";
import { link } from "../route";
import type { Column } from "../table";
import type { Account } from "../types";
import { Badge, Empty } from "../ui";
import { update } from "../update";
import { limitsText, useLimits } from "./limits";
import { Buttons, Listed, type Removal, Remove, type Scope, within } from "./listed";
import { TopicPermissions } from "./topics";

interface Permission {
  user: string;
  vhost: string;
  configure: string;
  write: string;
  read: string;
}

const tags: [string, string][] = [
  ["", "none: messaging only"],
  ["management", "management: sees own virtual hosts and connections"],
  ["policymaker", "policymaker: also sets policies"],
  ["monitoring", "monitoring: also sees all connections and brokers"],
  ["administrator", "administrator: everything"],
];

/** Users lists all users, or the one with the given name. With forLimits it creates and deletes none. */
export function Users({ name, forLimits }: { name?: string; forLimits?: boolean }) {
  const { rights } = useApp();
  const users = usePoll<Account[]>("users", 15_000);
  const [edited, edit] = useState<Partial<Account>>();
  const [removal, remove] = useState<Removal>();
  const columns: Column<Account>[] = [
    { title: "User", cell: (u) => <a href={link(["users", u.name])}>{u.name}</a> },
    {
      title: "Tags",
      cell: (u) =>
        u.tags.length > 0 ? (
          <span class="badges">
            {u.tags.map((t) => (
              <Badge key={t}>{t}</Badge>
            ))}
          </span>
        ) : (
          <span class="muted">none</span>
        ),
    },
    { title: "Password", wide: true, cell: (u) => (u.password_hash ? "yes" : "none: can't log in") },
    { title: "Limits", cell: (u) => limitsText(u.limits) },
    {
      title: "Actions",
      number: true,
      cell: (u) => (
        <Buttons
          name={u.name}
          edit={() => edit(u)}
          remove={
            forLimits
              ? undefined
              : () =>
                  remove({
                    title: `Delete user “${u.name}”?`,
                    text: `${u.name === rights.user.name ? "That is you. " : ""}Their permissions are deleted too, and their connections are closed. That deletes their exclusive queues, and can end auto-delete queues, with all their messages.`,
                    path: at`users/${u.name}`,
                  })
          }
        />
      ),
    },
  ];
  return (
    <>
      <Listed
        poll={users}
        title="Users"
        columns={columns}
        rowKey={(u) => u.name}
        only={(u) => within({ name }, u)}
        add="New user"
        create={name || forLimits ? undefined : () => edit({})}
      />
      {!forLimits && <Permissions name={name} users={users.data?.map((u) => u.name) ?? []} />}
      {edited && <EditUser user={edited} close={() => edit(undefined)} />}
      {removal && <Remove removal={removal} close={() => remove(undefined)} />}
    </>
  );
}

/** useChoices returns the names in a list of the API, unless the names are given. */
function useChoices(list: string, given?: string[]): string[] {
  const { data = [] } = usePoll<{ name: string }[]>(given ? undefined : `${list}?columns=name`, 15_000);
  return given ?? data.map((one) => one.name);
}

/** Permissions lists the permissions of all users, of one user, or in one virtual host. */
export function Permissions({ users, ...scope }: Scope & { users?: string[] }) {
  const permissions = usePoll<Permission[]>("permissions", 15_000);
  const choices = {
    users: useChoices("users", scope.name ? [scope.name] : users),
    vhosts: useChoices("vhosts", scope.vhost ? [scope.vhost] : undefined),
  };
  const only = (p: { user: string; vhost: string }) => within(scope, { vhost: p.vhost, name: p.user });
  const [permitted, permit] = useState<Partial<Permission>>();
  const [removal, remove] = useState<Removal>();
  const columns: Column<Permission>[] = [
    { title: "User", cell: (p) => p.user },
    { title: "Virtual host", cell: (p) => p.vhost },
    { title: "Configure", cell: (p) => <code>{p.configure || "nothing"}</code> },
    { title: "Write", cell: (p) => <code>{p.write || "nothing"}</code> },
    { title: "Read", cell: (p) => <code>{p.read || "nothing"}</code> },
    {
      title: "Actions",
      number: true,
      cell: (p) => (
        <Buttons
          name={`${p.user} in ${p.vhost}`}
          edit={() => permit(p)}
          remove={() =>
            remove({
              title: `Take all permissions in “${p.vhost}” from “${p.user}”?`,
              text: "They can't use this virtual host any more.",
              path: at`permissions/${p.vhost}/${p.user}`,
            })
          }
        />
      ),
    },
  ];
  return (
    <>
      <Listed
        poll={permissions}
        title="Permissions"
        columns={columns}
        rowKey={(p) => `${p.vhost}\n${p.user}`}
        only={only}
        add="New permission"
        create={() => permit({})}
        empty={<Empty title="There are no permissions yet." />}
      />
      <TopicPermissions {...choices} only={only} />
      {permitted && <EditPermission permission={permitted} {...choices} close={() => permit(undefined)} />}
      {removal && <Remove removal={removal} close={() => remove(undefined)} />}
    </>
  );
}

function EditUser({ user, close }: { user: Partial<Account>; close: () => void }) {
  const [name, setName] = useState(user.name ?? "");
  const [password, setPassword] = useState("");
  const [tag, setTag] = useState(user.tags?.join(",") ?? "");
  const limits = useLimits("user", user.limits);
  const credentials = password
    ? { password, password_hash: undefined }
    : { password_hash: user.password_hash, hashing_algorithm: user.hashing_algorithm };
  const known = tags.some(([t]) => t === tag);
  return (
    <Dialog title={user.name ? `Change user “${user.name}”` : "New user"} close={close}>
      <Form
        submit={user.name ? "Change the user" : "Create the user"}
        close={close}
        done={`User “${name}” is saved.`}
        action={async () => {
          const path = at`users/${name}`;
          const mine = { tags: tag.split(",").filter(Boolean), ...credentials };
          if (user.name) {
            await limits.save(name); // A new password or tag ends the user's sessions, which may include this one.
            await update({ path, was: user, mine });
          } else {
            await mustBeNew(path, `a user “${name}”`);
            await call("PUT", path, mine);
            await limits.save(name);
          }
        }}
      >
        {!user.name && <NameField value={name} set={setName} />}
        <Field
          label="Password"
          type="password"
          autocomplete="new-password"
          value={password}
          set={setPassword}
          required={!user.name}
          hint={user.name ? "Leave it empty to keep the current password." : undefined}
        />
        <Choice label="Tag" value={tag} set={setTag} options={known ? tags : [...tags, [tag, tag]]} />
        {limits.fields}
      </Form>
    </Dialog>
  );
}

function EditPermission({
  permission: p,
  users,
  vhosts,
  close,
}: {
  permission: Partial<Permission>;
  users: string[];
  vhosts: string[];
  close: () => void;
}) {
  const [chosen, setUser] = useState(p.user);
  const user = chosen ?? users[0] ?? ""; // The list may arrive late.
  const [vhost, setVhost] = useVhost(vhosts, p.vhost);
  const [configure, setConfigure] = useState(p.configure ?? ".*");
  const [write, setWrite] = useState(p.write ?? ".*");
  const [read, setRead] = useState(p.read ?? ".*");
  const [consent, question] = useConsent();
  return (
    <Dialog title={p.user ? `Permissions of “${user}” in “${vhost}”` : "New permission"} close={close}>
      <Form
        submit="Set the permissions"
        close={close}
        done={`Set what “${user}” may do in “${vhost}”.`}
        action={async () => {
          const path = at`permissions/${vhost}/${user}`;
          const body = { configure, write, read };
          if (p.user) return update({ path, was: p, mine: body, consent });
          // A first permission replaces nothing, and the form shows all that it allows.
          await mustBeNew(path, `a permission for “${user}” in “${vhost}”`);
          await call("PUT", path, body);
        }}
      >
        {!p.user && (
          <div class="pair">
            <Choice label="User" value={user} set={setUser} options={users.map((u) => [u, u])} />
            <Choice label="Virtual host" value={vhost} set={setVhost} options={vhosts.map((v) => [v, v])} />
          </div>
        )}
        <p class="muted">Regular expressions for the names of queues and exchanges. An empty one matches nothing.</p>
        <Field label="Configure: declare and delete" value={configure} set={setConfigure} />
        <Field label="Write: publish and bind" value={write} set={setWrite} />
        <Field label="Read: consume, purge and look" value={read} set={setRead} />
      </Form>
      {question}
    </Dialog>
  );
}

import { useState } from "preact/hooks";
import { at, call, mustBeNew } from "../api";
import { useApp } from "../app";
import { Choice, Dialog, Field, Form, useVhost } from "../form";
import { usePoll } from "../poll";
import type { Column } from "../table";
import type { Account, Vhost } from "../types";
import { Badge, Empty } from "../ui";
import { limitsText, useLimits } from "./limits";
import { Buttons, Listed, type Removal, Remove } from "./listed";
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

export function Users() {
  const { rights } = useApp();
  const users = usePoll<Account[]>("users", 15_000);
  const permissions = usePoll<Permission[]>("permissions", 15_000);
  const vhosts = usePoll<Vhost[]>("vhosts?columns=name", 60_000).data ?? [];
  const [edited, edit] = useState<Partial<Account>>();
  const [permitted, permit] = useState<Partial<Permission>>();
  const [removal, remove] = useState<Removal>();
  const columns: Column<Account>[] = [
    { title: "User", cell: (u) => u.name },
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
    { title: "Limits", wide: true, cell: (u) => limitsText(u.limits) },
    {
      title: "Actions",
      number: true,
      cell: (u) => (
        <Buttons
          name={u.name}
          edit={() => edit(u)}
          remove={() =>
            remove({
              title: `Delete user “${u.name}”?`,
              text: `${u.name === rights.user.name ? "That is you. " : ""}Their permissions are deleted too, and their connections are closed.`,
              path: at`users/${u.name}`,
            })
          }
        />
      ),
    },
  ];
  const permissionColumns: Column<Permission>[] = [
    { title: "User", cell: (p) => p.user },
    { title: "Virtual host", cell: (p) => p.vhost },
    { title: "Configure", wide: true, cell: (p) => <code>{p.configure || "nothing"}</code> },
    { title: "Write", wide: true, cell: (p) => <code>{p.write || "nothing"}</code> },
    { title: "Read", wide: true, cell: (p) => <code>{p.read || "nothing"}</code> },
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
  const again = () => {
    users.again();
    permissions.again();
  };
  return (
    <>
      <Listed
        poll={users}
        title="Users"
        columns={columns}
        rowKey={(u) => u.name}
        add="New user"
        create={() => edit({})}
      />
      <Listed
        poll={permissions}
        title="Permissions"
        columns={permissionColumns}
        rowKey={(p) => `${p.vhost}\n${p.user}`}
        add="New permission"
        create={() => permit({})}
        empty={<Empty title="No user has permissions yet." />}
      />
      <TopicPermissions users={users.data?.map((u) => u.name) ?? []} vhosts={vhosts.map((v) => v.name)} />
      {edited && <EditUser user={edited} close={() => edit(undefined)} done={again} />}
      {permitted && (
        <EditPermission
          permission={permitted}
          users={users.data?.map((u) => u.name) ?? []}
          vhosts={vhosts.map((v) => v.name)}
          close={() => permit(undefined)}
          done={again}
        />
      )}
      {removal && <Remove removal={removal} close={() => remove(undefined)} done={again} />}
    </>
  );
}

function EditUser({ user, close, done }: { user: Partial<Account>; close: () => void; done: () => void }) {
  const [name, setName] = useState(user.name ?? "");
  const [password, setPassword] = useState("");
  const [tag, setTag] = useState(user.tags?.join(",") ?? "");
  const limits = useLimits("user", user.limits);
  const known = tags.some(([t]) => t === tag);
  return (
    <Dialog title={user.name ? `Change user “${user.name}”` : "New user"} close={close}>
      <Form
        submit={user.name ? "Change the user" : "Create the user"}
        close={close}
        done={`User “${name}” is saved.`}
        action={async () => {
          const credentials = password
            ? { password }
            : { password_hash: user.password_hash ?? "", hashing_algorithm: user.hashing_algorithm };
          if (!user.name) await mustBeNew(at`users/${name}`, `a user “${name}”`);
          await call("PUT", at`users/${name}`, { tags: tag, ...credentials });
          await limits.save(name);
          done();
        }}
      >
        {!user.name && <Field label="Name" value={name} set={setName} required maxLength={255} />}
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
  done,
}: {
  permission: Partial<Permission>;
  users: string[];
  vhosts: string[];
  close: () => void;
  done: () => void;
}) {
  const [user, setUser] = useState(p.user ?? users[0] ?? "");
  const [vhost, setVhost] = useVhost(vhosts, p.vhost);
  const [configure, setConfigure] = useState(p.configure ?? ".*");
  const [write, setWrite] = useState(p.write ?? ".*");
  const [read, setRead] = useState(p.read ?? ".*");
  return (
    <Dialog title={p.user ? `Permissions of “${user}” in “${vhost}”` : "New permission"} close={close}>
      <Form
        submit="Set the permissions"
        close={close}
        done={`Set what “${user}” may do in “${vhost}”.`}
        action={async () => {
          if (!p.user) await mustBeNew(at`permissions/${vhost}/${user}`, `a permission for “${user}” in “${vhost}”`);
          await call("PUT", at`permissions/${vhost}/${user}`, { configure, write, read });
          done();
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
    </Dialog>
  );
}

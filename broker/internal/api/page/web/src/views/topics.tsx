import { useState } from "preact/hooks";
import { at, call } from "../api";
import { useConsent } from "../consent";
import { Choice, Dialog, Field, Form, useVhost } from "../form";
import { usePoll } from "../poll";
import type { Column } from "../table";
import { Empty } from "../ui";
import { update } from "../update";
import { Buttons, Listed, type Removal, Remove } from "./listed";

interface TopicPermission {
  user: string;
  vhost: string;
  exchange: string;
  write: string;
  read: string;
}

/** TopicPermissions edits the routing keys that users may use to publish to and bind from topic exchanges. */
export function TopicPermissions({
  users,
  vhosts,
  only,
}: {
  users: string[];
  vhosts: string[];
  only: (p: TopicPermission) => boolean;
}) {
  const permissions = usePoll<TopicPermission[]>("topic-permissions", 15_000);
  const [edited, edit] = useState<Partial<TopicPermission>>();
  const [removal, remove] = useState<Removal>();
  const columns: Column<TopicPermission>[] = [
    { title: "User", cell: (p) => p.user },
    { title: "Virtual host", cell: (p) => p.vhost },
    { title: "Exchange", cell: (p) => p.exchange },
    { title: "Write", cell: (p) => <code>{p.write || "nothing"}</code> },
    { title: "Read", cell: (p) => <code>{p.read || "nothing"}</code> },
    {
      title: "Actions",
      number: true,
      cell: (p) => (
        <Buttons
          name={`${p.user} for ${p.exchange}`}
          edit={() => edit(p)}
          remove={() =>
            remove({
              title: `Delete the topic permission of “${p.user}” for “${p.exchange}” in “${p.vhost}”?`,
              text: "Only their ordinary permissions will then apply to this exchange.",
              path: at`topic-permissions/${p.vhost}/${p.user}/${p.exchange}`,
              dryRun: true,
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
        title="Topic permissions"
        columns={columns}
        rowKey={(p) => `${p.vhost}\n${p.user}\n${p.exchange}`}
        only={only}
        add="New topic permission"
        create={() => edit({})}
        empty={<Empty title="There are none.">Users with write permission may use any routing key.</Empty>}
      />
      {edited && <Edit permission={edited} users={users} vhosts={vhosts} close={() => edit(undefined)} />}
      {removal && <Remove removal={removal} close={() => remove(undefined)} />}
    </>
  );
}

function Edit({
  permission: p,
  users,
  vhosts,
  close,
}: {
  permission: Partial<TopicPermission>;
  users: string[];
  vhosts: string[];
  close: () => void;
}) {
  const [chosen, setUser] = useState(p.user);
  const user = chosen ?? users[0] ?? ""; // The list may arrive late.
  const [vhost, setVhost] = useVhost(vhosts, p.vhost);
  const [exchange, setExchange] = useState(p.exchange ?? "amq.topic");
  const [write, setWrite] = useState(p.write ?? ".*");
  const [read, setRead] = useState(p.read ?? ".*");
  const [consent, question] = useConsent();
  const save = async () => {
    const stored = async () => {
      const all = await call<TopicPermission[]>("GET", "topic-permissions");
      return all.find((other) => other.user === user && other.vhost === vhost && other.exchange === exchange);
    };
    const path = at`topic-permissions/${vhost}/${user}`;
    const body = { exchange, write, read };
    if (p.user) return update({ path, was: p, mine: body, read: stored, consent });
    if (await stored()) throw new Error(`There is a topic permission of “${user}” for “${exchange}” already.`);
    await consent("PUT", path, body);
    await call("PUT", path, body);
  };
  return (
    <Dialog
      title={p.user ? `Permissions of “${user}” for exchange “${exchange}”` : "New topic permission"}
      close={close}
    >
      <Form
        submit="Set the permissions"
        close={close}
        done={`The permissions of “${user}” for “${exchange}” are saved.`}
        action={save}
      >
        {!p.user && (
          <>
            <div class="pair">
              <Choice label="User" value={user} set={setUser} options={users.map((u) => [u, u])} />
              <Choice label="Virtual host" value={vhost} set={setVhost} options={vhosts.map((v) => [v, v])} />
            </div>
            <Field label="Exchange" value={exchange} set={setExchange} required />
          </>
        )}
        <p class="muted">Regular expressions for routing keys.</p>
        <Field label="Write: publish" value={write} set={setWrite} placeholder="^{username}\." />
        <Field label="Read: bind" value={read} set={setRead} />
      </Form>
      {question}
    </Dialog>
  );
}

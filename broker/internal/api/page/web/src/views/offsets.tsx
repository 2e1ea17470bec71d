// Changing a stream's stored offsets, and cutting off its oldest messages.

import { useState } from "preact/hooks";
import { at, call } from "../api";
import { useApp } from "../app";
import { Button } from "../controls";
import { Dialog, Failed, Field, Form, useAction } from "../form";
import { count } from "../format";
import { usePoll } from "../poll";
import { type Column, Table } from "../table";
import { Remove } from "./listed";

type Offset = { name: string; offset: number };
type Offsets = { stream_id: string; first_offset: number; next_offset: number; offsets: Offset[] };
type CutReader = { name: string; connection?: string; loses: number };
type Cut = { stream_id: string; first_offset: number; messages: number; readers: CutReader[]; unanswered?: string[] };
type Change = { path: string; all: Offsets; close: () => void };

/** shown bounds the rows of a list. A stream may have 10,000 names. */
const shown = 20;

const problemOf = (text: string, least: number): string =>
  text === "" || (/^-?\d{1,15}$/.test(text) && Number(text) >= least) ? "" : `Enter a whole number from ${least} on.`;

const range = (all: Offsets): string =>
  all.first_offset < all.next_offset
    ? `The stream has the offsets ${all.first_offset} to ${all.next_offset - 1}.`
    : "The stream is empty.";

/** useOffsetChanges returns the buttons and dialogs for the list of a stream's readers. */
export function useOffsetChanges(vhost: string, name: string) {
  const { rights } = useApp();
  const path = at`queues/${vhost}/${name}`;
  const mayRead = rights.may("read", vhost, name);
  const poll = usePoll<Offsets>(mayRead ? `${path}/offsets` : undefined);
  const [dialog, open] = useState<{ set?: Offset; remove?: Offset; cut?: boolean }>({});
  const change = poll.data && { path, all: poll.data, close: () => open({}) };
  const actionsOf = (reader: string) => {
    const o = poll.data?.offsets.find((stored) => stored.name === reader);
    return (
      o && (
        <span class="actions">
          <Button class="link" aria-label={`Set the offset of ${o.name}`} onClick={() => open({ set: o })}>
            Set…
          </Button>
          <Button class="link" aria-label={`Delete the offset of ${o.name}`} onClick={() => open({ remove: o })}>
            Delete…
          </Button>
        </span>
      )
    );
  };
  const cutButton = change && rights.may("configure", vhost, name) && (
    <Button onClick={() => open({ cut: true })}>Cut off old messages…</Button>
  );
  const dialogs = (
    <>
      {" "}
      {change && dialog.set && <SetOffset {...change} of={dialog.set} />}
      {change && dialog.cut && <CutStream {...change} />}
      {dialog.remove && (
        <Remove
          removal={{
            title: `Delete the offset of “${dialog.remove.name}”?`,
            text: "The reader then begins where a new one would, so it may skip or repeat messages.",
            path: path + at`/offsets?name=${dialog.remove.name}`,
          }}
          close={() => open({})}
        />
      )}
    </>
  );
  return { actionsOf, cutButton, dialogs };
}

function SetOffset({ path, all, close, of }: Change & { of: Offset }) {
  const [offset, setOffset] = useState(String(of.offset));
  const [time, setTime] = useState("");
  const [streamID] = useState(all.stream_id); // A later poll may show another stream of this name.
  const action = async () => {
    const position = time ? { time: new Date(time).toISOString() } : { offset: Number(offset) };
    await call("PUT", path + at`/offsets?name=${of.name}`, { ...position, stream_id: streamID });
  };
  return (
    <Dialog title={`Set the offset of “${of.name}”`} close={close}>
      <Form submit="Set the offset" close={close} done="Set the offset." action={action}>
        <p>Stop the reader first. At its next start, it continues after this offset.</p>
        <Field
          label="Last handled offset"
          required
          value={offset}
          set={setOffset}
          problem={problemOf(offset, -1)}
          hint={`${range(all)} With ${all.first_offset - 1}, the reader gets all messages.`}
        />
        <Field label="Or read from this time on" type="datetime-local" value={time} set={setTime} />
      </Form>
    </Dialog>
  );
}

/** CutStream asks for an offset, and deletes only after its preview. */
function CutStream({ path, all, close }: Change) {
  const [offset, setOffset] = useState("");
  const [cut, setCut] = useState<Cut>();
  const { busy, failure, run } = useAction();
  const preview = (e: Event) => {
    e.preventDefault();
    run(async () => setCut(await call<Cut>("POST", `${path}/cut?dry-run=true`, { offset: Number(offset) })));
  };
  const action = async () => {
    await call("POST", `${path}/cut`, { offset: cut?.first_offset, stream_id: cut?.stream_id });
  };
  return (
    <Dialog title="Cut off old messages" close={close}>
      {cut ? (
        <Form submit="Delete the messages" danger close={close} done="Cut off the old messages." action={action}>
          <CutPreview cut={cut} />
        </Form>
      ) : (
        <form onSubmit={preview}>
          <Field
            label="First offset that stays"
            required
            inputMode="numeric"
            value={offset}
            set={setOffset}
            problem={problemOf(offset, 0)}
            hint={range(all)}
          />
          <Failed why={failure} />
          <footer>
            <Button onClick={close}>Cancel</Button>
            <button type="submit" class="main" disabled={busy}>
              Preview
            </button>
          </footer>
        </form>
      )}
    </Dialog>
  );
}

function CutPreview({ cut }: { cut: Cut }) {
  const columns: Column<CutReader>[] = [
    { title: "Reader", long: true, cell: (r) => r.name },
    { title: "Known by", cell: (r) => r.connection ?? "its stored offset" },
    { title: "Loses", number: true, cell: (r) => count(r.loses) },
  ];
  const rows = [...cut.readers].sort((a, b) => b.loses - a.loses).slice(0, shown);
  return (
    <>
      <p>
        This deletes {count(cut.messages)} {cut.messages === 1 ? "message" : "messages"} for good. The stream then
        begins at offset {cut.first_offset}.
      </p>
      {rows.length > 0 ? (
        <Table
          label="Readers that lose messages"
          columns={columns}
          rows={rows}
          rowKey={(r) => `${r.connection} ${r.name}`}
        />
      ) : (
        <p>No known reader loses a message.</p>
      )}
      {cut.readers.length > shown && <p>In all, {count(cut.readers.length)} readers lose messages.</p>}
      <Failed
        why={cut.unanswered ? `The readers at ${cut.unanswered.join(", ")} are unknown: there was no answer.` : ""}
      />
    </>
  );
}

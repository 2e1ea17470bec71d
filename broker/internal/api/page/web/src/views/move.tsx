import { useEffect, useRef, useState } from "preact/hooks";
import { call, Failure } from "../api";
import { useConsent } from "../consent";
import { Button } from "../controls";
import { Choice, Dialog, Failed, Field, useAction } from "../form";
import { count, plural } from "../format";
import type { Move, Queue } from "../types";
import { leftBehind, movePath } from "./moves";

interface Wanted {
  to: string;
  ids?: string[];
  queue_tag?: string; // keeps the ids from meaning other messages
  match?: string;
}

const pause = (ms: number) => new Promise((next) => setTimeout(next, ms));

/** newName returns a name for a move. The page chooses it, so that a repeated request starts no second move. */
const newName = (): string =>
  Array.from(crypto.getRandomValues(new Uint8Array(6)), (b) => b.toString(16).padStart(2, "0")).join("");

/** useMove starts a move and follows it for as long as the component is mounted. */
function useMove(queue: Queue) {
  const [progress, setProgress] = useState<Move>();
  const [selected, setSelected] = useState(0); // the number of ids that the move was started with
  const [consent, question] = useConsent();
  const [waiting, wait] = useState("");
  const [detached, detach] = useState(false); // the cluster runs the move, so the page may leave
  const control = useRef({ stop: false, gone: false }).current;
  useEffect(
    () => () => {
      control.gone = true;
    },
    [control],
  );

  /** patiently retries while the queue has no leader or the broker does not respond. */
  const patiently = async <T,>(method: string, path: string, body?: unknown): Promise<T> => {
    for (let tries = 0; ; tries++) {
      try {
        const answer = await call<T>(method, path, body);
        wait("");
        return answer;
      } catch (e) {
        const mayPass = e instanceof Failure && (e.status === 0 || e.status === 503);
        if (!mayPass || tries === 30 || control.gone) throw e;
        wait(e.message);
        await pause(1000);
      }
    }
  };

  const follow = async (first: Move) => {
    detach(true);
    let move = first;
    for (let round = 1; !move.ended && !control.gone; round++) {
      setProgress(move);
      wait(move.waiting ?? "");
      await pause(Math.min(100 * round, 1000));
      move = await patiently<Move>(control.stop && !move.stopped_by ? "DELETE" : "GET", movePath(move));
    }
    if (control.stop && !move.ended) await call("DELETE", movePath(move)); // The dialog was closed right after Stop.
    setProgress(move);
    if (move.error) throw new Error(move.error);
  };

  const start = async (wanted: Wanted) => {
    control.stop = false;
    detach(false);
    setProgress(undefined);
    const path = movePath({ vhost: queue.vhost, name: newName() });
    const body = { ...wanted, queue: queue.name };
    await consent("PUT", path, body);
    setSelected(wanted.ids?.length ?? 0);
    await follow(await patiently<Move>("PUT", path, body));
  };
  const stop = () => {
    control.stop = true;
  };
  return { progress, selected, waiting, detached, question, start, stop };
}

/** MoveDialog moves messages to other queues. */
export function MoveDialog({
  queue,
  selection,
  match,
  dead,
  close,
}: {
  queue: Queue;
  selection: { ids: string[]; tag?: string }; // the tag comes from the listing of the ids
  match: string;
  dead: boolean; // the queue is known to hold dead letters
  close: () => void;
}) {
  const [{ ids, tag }] = useState(selection); // A new listing must not change it: no ids would mean all messages.
  const [which, setWhich] = useState(ids.length > 0 ? "selected" : match ? "match" : "all");
  const [where, setWhere] = useState(dead ? "back" : "queue");
  const [to, setTo] = useState("");
  const { busy, failure, run } = useAction();
  const { progress: done, selected, waiting, detached, question, start, stop } = useMove(queue);
  const finished = done?.state === "finished";
  return (
    <Dialog title="Move messages to another queue" close={close} busy={busy && !detached}>
      <form
        onSubmit={(e) => {
          e.preventDefault();
          if (busy) return;
          run(() =>
            start({
              to: where === "back" ? "" : to,
              ...(which === "selected" && { ids, queue_tag: tag }),
              match: which === "match" ? match : undefined,
            }),
          );
        }}
      >
        <Choice
          label="Messages to move"
          value={which}
          set={setWhich}
          options={[
            ...(ids.length > 0
              ? [["selected", `The selected ${plural(ids.length, "message")}`] as [string, string]]
              : []),
            ...(match ? [["match", `Those with “${match}”`] as [string, string]] : []),
            ["all", `All that are ready (${count(queue.messages_ready)})`],
          ]}
        />
        <Choice
          label="Target"
          value={where}
          set={setWhere}
          options={[
            ["back", "Back to where they were dead-lettered"],
            ["queue", "To one queue"],
          ]}
        />
        {where === "queue" && <Field label="Queue" value={to} set={setTo} required />}
        <p class="muted">
          Messages stay here if their target queue is missing or full. A broker's failure loses and duplicates none.
        </p>
        {done && (
          <p role="status">
            <b>
              {finished && done.moved < selected
                ? `${count(done.moved)} of ${plural(selected, "message")}`
                : plural(done.moved, "message")}{" "}
              moved{done.to && ` to ${done.to}`}.
            </b>
            {leftBehind(done)}
            {finished && done.refused > 0 && " Consume from the full queue or raise its limit, and move them again."}
            {finished &&
              done.refused + done.without_queue === 0 &&
              (done.moved < selected ? " The rest is with consumers, or has left the queue." : " That was all.")}
            {done.state === "stopped" && " Stopped: the remaining messages were not moved."}
            {detached && done.state === "running" && " The move goes on if you close this dialog or the tab."}
          </p>
        )}
        {waiting && busy && <p role="status">Waiting: {waiting}</p>}
        <Failed why={failure} />
        <footer>
          <Button disabled={busy && !detached} onClick={close}>
            {done ? "Close" : "Cancel"}
          </Button>
          {busy ? (
            <Button key="stop" class="danger" onClick={stop}>
              Stop
            </Button>
          ) : (
            <button key="start" type="submit" class="main">
              {where === "back" ? "Retry" : "Move"}
            </button>
          )}
        </footer>
      </form>
      {question}
    </Dialog>
  );
}

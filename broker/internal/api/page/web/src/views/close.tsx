import { useState } from "preact/hooks";
import { at, call } from "../api";
import { Dialog, Field, Form } from "../form";

/** CloseConnection closes a client's connection, with a reason for the client. */
export function CloseConnection({
  name,
  shown,
  close,
  done,
}: {
  name: string;
  shown: string; // the name that the user knows it by
  close: () => void;
  done?: () => void;
}) {
  const [reason, setReason] = useState("");
  return (
    <Dialog title={`Close the connection “${shown}”?`} close={close}>
      <Form
        submit="Close the connection"
        danger
        close={close}
        done="Closed the connection."
        action={async () => {
          await call("DELETE", at`connections/${name}`, undefined, { "X-Reason": reason });
          done?.();
        }}
      >
        <p>
          All its channels and consumers will be closed with it, and unacknowledged messages go back to their queues.
          Most clients connect again.
        </p>
        <Field
          label="Reason"
          value={reason}
          set={setReason}
          placeholder="Maintenance"
          hint="The client receives this text."
        />
      </Form>
    </Dialog>
  );
}

import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { call } from "./api";
import { Failed, Field, useAction } from "./form";

/** SignInAgain shows the login form over the current view, which keeps its state. */
export function SignInAgain({ done }: { done: () => Promise<void> }) {
  const element = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => element.current?.showModal(), []);
  return (
    <dialog ref={element} class="again" aria-label="Sign in again" onClose={() => element.current?.showModal()}>
      <Login done={done} ended />
    </dialog>
  );
}

/** Login asks for a name and a password, and keeps neither. */
export function Login({ done, ended = false }: { done: () => Promise<void>; ended?: boolean }) {
  const [username, setName] = useState("");
  const [password, setPassword] = useState("");
  const { busy, failure, run } = useAction();
  return (
    <main class="login">
      <form
        class="card"
        onSubmit={(e) => {
          e.preventDefault();
          run(async () => {
            await call("POST", "login", { username, password }).catch((e: Error) => {
              if (e.message !== "Not management user") throw e;
              throw new Error(
                `“${username}” may not use this page: it needs the tag management, policymaker, monitoring or administrator.`,
              );
            });
            setPassword("");
            await done();
          });
        }}
      >
        <h1>MirrorMQ</h1>
        {ended && <p>Your session has ended. Sign in to go on where you were.</p>}
        <Field label="User" value={username} set={setName} autocomplete="username" required autoFocus />
        <Field
          label="Password"
          type="password"
          value={password}
          set={setPassword}
          autocomplete="current-password"
          required
        />
        <Failed why={failure} />
        <button type="submit" class="main" disabled={busy}>
          Sign in
        </button>
        <p class="licenses">
          <a href="licenses.txt">Licences</a>
        </p>
      </form>
    </main>
  );
}

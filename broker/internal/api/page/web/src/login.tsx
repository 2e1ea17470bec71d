import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { call } from "./api";
import { Button } from "./controls";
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

const needsTag = "it needs the tag management, policymaker, monitoring or administrator.";

/** signInFailures explains the words with which the broker sends a browser back from the identity provider. */
const signInFailures = new Map([
  ["refused", "The sign-in was refused. The broker's log has the reason."],
  ["unavailable", "The identity provider or the broker is unavailable. Try again later."],
  ["stale", "The sign-in took too long, or began in another tab. Try again."],
  ["untagged", `Your account may not use this page: ${needsTag}`],
  ["failed", "The broker could not start a session. Its log has the reason."],
]);

/** noteSignOut makes the provider ask for the account next time, although it may still have a session. */
export const noteSignOut = () => sessionStorage.setItem("signed-out", "yes");

function toProvider(failed: boolean): void {
  const prompt = failed || sessionStorage.getItem("signed-out") !== null;
  sessionStorage.removeItem("signed-out");
  sessionStorage.setItem("view", location.hash);
  location.assign(prompt ? "login/start?prompt" : "login/start");
}

/** restoreView returns to the view that the browser had left for the identity provider. */
export function restoreView(): void {
  const view = sessionStorage.getItem("view");
  sessionStorage.removeItem("view");
  if (view && !location.hash) history.replaceState(null, "", view);
}

/** useWays returns the ways of signing in that the broker offers. */
function useWays() {
  const [ways, setWays] = useState({ password: true, provider: false });
  useEffect(() => {
    fetch("login/ways")
      .then(async (answer) => answer.ok && setWays(await answer.json()))
      .catch(() => {}); // The form then says that the broker does not answer.
  }, []);
  return ways;
}

/** Login asks for a name and a password, and keeps neither. It may also lead to the identity provider. */
export function Login({ done, ended = false }: { done: () => Promise<void>; ended?: boolean }) {
  const [username, setName] = useState("");
  const [password, setPassword] = useState("");
  const { busy, failure, run } = useAction();
  const ways = useWays();
  const sentBack = signInFailures.get(new URLSearchParams(location.search).get("sign-in") ?? "");
  return (
    <main class="login">
      <form
        class="card"
        onSubmit={(e) => {
          e.preventDefault();
          run(async () => {
            await call("POST", "login", { username, password }).catch((e: Error) => {
              if (e.message !== "Not management user") throw e;
              throw new Error(`“${username}” may not use this page: ${needsTag}`);
            });
            setPassword("");
            await done();
          });
        }}
      >
        <h1>MirrorMQ</h1>
        {ended && <p>Your session has ended. Sign in to go on where you were.</p>}
        {ways.password && (
          <>
            <Field label="User" value={username} set={setName} autocomplete="username" required autoFocus />
            <Field
              label="Password"
              type="password"
              value={password}
              set={setPassword}
              autocomplete="current-password"
              required
            />
          </>
        )}
        <Failed why={failure || (ended ? undefined : sentBack) || ""} />
        {ways.password && (
          <button type="submit" class="main" disabled={busy}>
            Sign in
          </button>
        )}
        {ways.provider && (
          <Button class={ways.password ? "" : "main"} onClick={() => toProvider(sentBack !== undefined)}>
            Use single sign-on
          </Button>
        )}
        <p class="licenses">
          <a href="licenses.txt">Licences</a>
        </p>
      </form>
    </main>
  );
}

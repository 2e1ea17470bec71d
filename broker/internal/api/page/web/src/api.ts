// The client for the broker's HTTP API. Scripts can do everything that the page does.

import { parse, stringify } from "./json";

export class Failure extends Error {
  constructor(
    readonly status: number, // 0: there was no answer
    message: string,
    readonly ended = false, // the session has ended
  ) {
    super(message);
  }
}

/** at is a template tag that builds an API path and escapes the names in it. */
export function at(parts: TemplateStringsArray, ...names: string[]): string {
  return parts.reduce((path, part, i) => path + encodeURIComponent(names[i - 1] ?? "") + part);
}

type Listener = () => void;
const signedOut = new Set<Listener>();

/** contact holds the name of the broker that answered last, the time since which it has not, and the change event. */
export const contact = { event: "contact", broker: "", silentSince: 0 };

/** patience is how many milliseconds a view waits before it calls a broker silent. A lost machine refuses nothing. */
const patience = 10_000;
let lastHeard = 0;

/** heard records a response of the broker, or its silence since a time. */
function heard(what: Response | number): void {
  const silent = typeof what === "number";
  const silentSince = silent ? contact.silentSince || what : 0;
  const broker = (!silent && what.headers.get("X-Broker")) || contact.broker;
  if (!silent) lastHeard = Date.now();
  if (silentSince === contact.silentSince && broker === contact.broker) return;
  Object.assign(contact, { broker, silentSince });
  dispatchEvent(new Event(contact.event));
}

/** isFromProxy reports whether a proxy answered because it can't reach the broker. The broker's own 503 is JSON. */
const isFromProxy = ({ status, headers }: Response): boolean =>
  status === 502 || status === 504 || (status === 503 && !headers.get("Content-Type")?.includes("json"));

/** onSignedOut calls f whenever the session ends. It returns a function that unsubscribes f. */
export function onSignedOut(f: Listener): Listener {
  signedOut.add(f);
  return () => signedOut.delete(f);
}

/** asHeader returns a text's UTF-8 with one character for each byte, as fetch sends it. It drops control characters. */
const asHeader = (text: string): string =>
  String.fromCharCode(...new TextEncoder().encode(text.replace(/\p{Cc}/gu, " ")));

async function ask(
  method: string,
  path: string,
  body?: unknown,
  signal?: AbortSignal,
  more: Record<string, string> = {},
): Promise<Response> {
  // A browser resolves these names even if they are escaped. The request would then reach another object.
  if (/^[^?]*\/\.\.?([/?]|$)/.test(path)) {
    throw new Failure(400, "A browser can't send the names “.” and “..”. Use the command line.");
  }
  const headers: Record<string, string> = { "X-Requested-With": "MirrorMQ" };
  for (const [name, text] of Object.entries(more)) {
    if (text) headers[name] = asHeader(text);
  }
  if (body !== undefined) headers["Content-Type"] = "application/json";
  try {
    const answer = await fetch(`api/${path}`, {
      method,
      headers,
      body: body === undefined ? undefined : typeof body === "string" ? body : stringify(body),
      signal,
    });
    if (!isFromProxy(answer)) {
      heard(answer);
      return answer;
    }
  } catch (e) {
    if (signal?.aborted) throw e;
  }
  heard(Date.now());
  throw new Failure(0, "The broker does not answer.");
}

/** plainRefusals explains RabbitMQ's refusals, which the API repeats word for word. */
const plainRefusals = new Map([
  ["Not monitor user", "This needs a user with the tag “monitoring”."],
  ["Not policymaker user", "This needs a user with the tag “policymaker”."],
  ["Not administrator user", "This needs a user with the tag “administrator”."],
  ["User not authorised to access virtual host", "You have no permissions in this virtual host."],
  ["User not authorised to access object", "This belongs to another user."],
  ["Not Found", "This does not exist, or was deleted."],
  ["vhost_or_user_not_found", "The user or the virtual host does not exist."],
  ["not_json", "This is not a JSON object."],
]);

/** plainly rewrites the texts that the API has from RabbitMQ, with their Erlang terms. */
export const plainly = (reason: string): string =>
  plainRefusals.get(reason) ??
  reason
    .replace(/^Validation failed\s+/, "")
    .replace(/^invalid_regexp: (\w+): (error parsing regexp: )?/, "The expression for $1 is invalid: ")
    .replace(/\{value_negative,(.*?)\}/, "$1 is negative")
    .replace(/<<("[^"]*")>>/g, "$1")
    .replace(/^\[\{.*\}\](?= are not)/, (list) => list.match(/(?<=\{)"[^"]*"/g)?.join(", ") ?? list);

async function reasonOf(answer: Response): Promise<string> {
  const text = await answer.text();
  try {
    const { reason } = JSON.parse(text);
    if (typeof reason === "string" && reason !== "") return plainly(reason.trim());
  } catch {
    // The body is not JSON: a proxy's error page, for example.
  }
  return `${answer.status} ${answer.statusText}`;
}

/** Answer holds a response's JSON (undefined if empty) and the milliseconds that the broker spent on it. */
export interface Answer<T> {
  data: T;
  took: number;
  missing?: string; // the brokers whose part a list lacks
}

async function exchange<T>(
  method: string,
  path: string,
  body?: unknown,
  signal?: AbortSignal,
  headers?: Record<string, string>,
): Promise<Answer<T>> {
  const answer = await ask(method, path, body, signal, headers);
  const took = Number(/dur=([\d.]+)/.exec(answer.headers.get("Server-Timing") ?? "")?.[1] ?? 0);
  const unreachable = answer.headers.get("X-Unreachable-Brokers");
  if (answer.status === 404 && unreachable) {
    throw new Failure(503, `There is no answer from ${unreachable}, and no other broker has this.`);
  }
  if (answer.ok) {
    const text = await answer.text();
    const missing = [answer.headers.get("X-Missing-Brokers"), unreachable].filter(Boolean).join(", ");
    return { data: (text === "" ? undefined : parse(text)) as T, took, missing };
  }
  const reason = await reasonOf(answer);
  // A refusal and an ended session both give 401. The session has ended only if whoami fails too.
  const ended = answer.status === 401 && path !== "login" && (path === "whoami" || !(await isSignedIn()));
  if (ended) for (const f of signedOut) f();
  throw new Failure(answer.status, ended ? "Your session has ended." : reason, ended);
}

/** call sends a request and returns the response's JSON. */
export async function call<T = undefined>(
  method: string,
  path: string,
  body?: unknown,
  headers?: Record<string, string>,
): Promise<T> {
  return (await exchange<T>(method, path, body, undefined, headers)).data;
}

/** mustBeNew throws if the object exists, because a PUT would overwrite it. */
export async function mustBeNew(path: string, what: string): Promise<void> {
  const answer = await ask("GET", path);
  if (answer.ok) throw new Failure(409, `There is ${what} already.`);
  if (answer.status !== 404) throw new Failure(answer.status, await reasonOf(answer));
}

/** look sends an abortable GET for data to display. */
export function look<T>(path: string, signal: AbortSignal): Promise<Answer<T>> {
  const asked = Date.now();
  const timer = setTimeout(() => lastHeard < asked && heard(asked), patience);
  return exchange<T>("GET", path, undefined, signal).finally(() => clearTimeout(timer));
}

async function isSignedIn(): Promise<boolean> {
  const answer = await ask("GET", "whoami");
  return answer.ok || answer.status !== 401;
}

export interface User {
  name: string;
  tags: string[];
}

export interface Permission {
  vhost: string;
  configure: string;
  write: string;
  read: string;
}

export type Action = "configure" | "write" | "read";

/** Rights holds the user's permissions, so that the page offers only allowed actions. The broker enforces them. */
export class Rights {
  private readonly known = new Map<string, RegExp | undefined>();

  constructor(
    readonly user: User,
    readonly permissions: Permission[],
  ) {}

  get administrates(): boolean {
    return this.user.tags.includes("administrator");
  }

  get monitors(): boolean {
    return this.administrates || this.user.tags.includes("monitoring");
  }

  get makesPolicies(): boolean {
    return this.administrates || this.user.tags.includes("policymaker");
  }

  /** may reports whether an action on a queue or exchange is allowed. The default exchange is called amq.default. */
  may(action: Action, vhost: string, name: string): boolean {
    const pattern = this.permissions.find((p) => p.vhost === vhost)?.[action];
    if (pattern === undefined) return false;
    if (pattern === "") return name === "";
    let expression = this.known.get(pattern);
    if (!this.known.has(pattern)) {
      try {
        expression = new RegExp(pattern, "u");
      } catch {
        // The browser can't compile this expression, so let the broker decide.
      }
      this.known.set(pattern, expression);
    }
    return expression?.test(name) ?? true;
  }
}

export async function loadRights(): Promise<Rights> {
  const user = await call<User>("GET", "whoami");
  return new Rights(user, await call<Permission[]>("GET", "whoami/permissions"));
}

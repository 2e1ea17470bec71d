// Saving a form without undoing what others have changed since it was opened.
import { call, type Failure } from "./api";
import { isTable, stringify } from "./json";
import type { Table } from "./types";

const same = (a: unknown, b: unknown): boolean => stringify(a) === stringify(b);

/** merged returns a value with the user's changes and those of others. It throws if both have changed the same key. */
export function merged(was: unknown, now: unknown, mine: unknown, name = ""): unknown {
  if (same(mine, was)) return now;
  if (same(now, was) || same(now, mine)) return mine;
  if (!isTable(was) || !isTable(now) || !isTable(mine)) {
    throw new Error(`Somebody else has changed “${name}” meanwhile. Open the form again to see that.`);
  }
  const keys = Object.keys({ ...now, ...mine });
  return Object.fromEntries(keys.map((key) => [key, merged(was[key], now[key], mine[key], key)]));
}

interface Update {
  path: string;
  was: object; // the object that the form has shown
  mine: Table; // the body of the PUT, if nobody else has changed anything
  read?: () => Promise<object | undefined>; // needed unless a GET of the path returns the object
  consent?: (method: "PUT", path: string, body: Table) => Promise<void>; // may wait for the user, or throw
}

/** update changes an object, and never creates it again. A change in the moment between GET and PUT is still lost. */
export async function update({ path, was, mine, read = () => call<object>("GET", path), consent }: Update) {
  const fields = (of: object) => Object.fromEntries(Object.keys(mine).map((key) => [key, (of as Table)[key]]));
  for (let agreed: Table | undefined; ; ) {
    const now = await read().catch((e: Failure) => {
      if (e.status !== 404) throw e;
    });
    if (!now) throw new Error("Somebody has deleted this meanwhile. Nothing was saved.");
    const body = merged(fields(was), fields(now), mine) as Table;
    if (!consent || same(body, agreed)) return call("PUT", path, body);
    await consent("PUT", path, body);
    agreed = body; // The user may have taken long, so look again.
  }
}

// Counts the clicks and keys that a page receives.
import type { Locator, Page } from "playwright-core";

export interface Effort {
  clicks: number;
  keys: number;
}

/**
 * listen counts the input of a page from its next load on. Each press of a mouse button or of a key counts
 * once, including each typed character. Scrolling and moving the mouse are free. The returned function
 * returns the effort since its last call. It throws if a script has changed a field instead of the user.
 */
export async function listen(page: Page): Promise<() => Promise<Effort>> {
  let confirmed = 0;
  page.on("dialog", (dialog) => {
    confirmed++; // The page gets no event for the click in the browser's own dialog.
    dialog.accept();
  });
  await page.addInitScript(() => {
    const note = (what: string) => sessionStorage.setItem("effort", `${sessionStorage.getItem("effort") ?? ""}${what}`);
    let pressed = false; // a press has happened that may explain an input event
    const press = (what: string) => (e: Event) => {
      pressed = e.isTrusted;
      note(e.isTrusted ? what : "!");
    };
    addEventListener("mousedown", press("c"), true);
    addEventListener("keydown", press("k"), true);
    const changed = (e: Event) => {
      if (!e.isTrusted || !pressed || (e instanceof InputEvent && (e.data?.length ?? 0) > 1)) note("!");
      pressed = false;
    };
    addEventListener("input", changed, true);
  });
  return async () => {
    const notes = await page.evaluate(() => {
      const notes = sessionStorage.getItem("effort") ?? "";
      sessionStorage.removeItem("effort");
      return notes;
    });
    if (notes.includes("!")) throw new Error(`a field changed without a click or a key: ${notes}`);
    const effort = { clicks: notes.split("c").length - 1 + confirmed, keys: notes.split("k").length - 1 };
    confirmed = 0;
    return effort;
  };
}

/** write clicks a field and types into it. In the text, \t is the key Tab and \n is Enter. */
export async function write(field: Locator, text: string): Promise<void> {
  await field.click();
  await type(field.page(), text);
}

/** type presses a key for each character. In the text, \t is the key Tab and \n is Enter. */
export async function type(page: Page, text: string): Promise<void> {
  for (const key of text) await page.keyboard.press({ "\t": "Tab", "\n": "Enter" }[key] ?? key);
}

import type { ComponentChildren } from "preact";
import { useEffect, useRef } from "preact/hooks";

/** Menu is a button that opens a small panel below itself. Escape or a click elsewhere closes the panel. */
export function Menu({ title, children }: { title: ComponentChildren; children: ComponentChildren }) {
  const element = useRef<HTMLDetailsElement>(null);
  useEffect(() => {
    const close = (e: Event) => {
      const menu = element.current;
      if (!menu?.open) return;
      const inside = e.target instanceof Node && menu.contains(e.target);
      if (e instanceof KeyboardEvent ? e.key !== "Escape" : inside) return;
      menu.open = false;
      if (inside) menu.querySelector("summary")?.focus();
    };
    addEventListener("click", close);
    addEventListener("keydown", close);
    return () => {
      removeEventListener("click", close);
      removeEventListener("keydown", close);
    };
  }, []);
  return (
    <details ref={element} class="menu">
      <summary class="button">{title}</summary>
      <div>{children}</div>
    </details>
  );
}

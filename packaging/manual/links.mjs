import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

const origin = "http://manual.invalid";

// brokenLinks describes each link of a built site that leads to no file or anchor, and each resource that a
// page loads from another host. VitePress checks neither anchors nor the navigation.
export function brokenLinks(site, base) {
  const names = readdirSync(site, { recursive: true }).filter((name) => name.endsWith(".html"));
  const pages = new Map(names.map((name) => [name, readFileSync(join(site, name), "utf8")]));
  const exists = (url) => {
    const file = decodeURIComponent(url.pathname).replace(/\/$/, "/index.html").slice(base.length);
    if (!url.pathname.startsWith(base) || !existsSync(join(site, file))) return false;
    return url.hash === "" || pages.get(file)?.includes(` id="${decodeURIComponent(url.hash.slice(1))}"`);
  };
  const broken = [];
  for (const [name, html] of pages) {
    for (const [, tag, address] of html.matchAll(/<(\w+)[^<>]*? (?:href|src)="([^"]*)"/g)) {
      const url = new URL(address, origin + base + name);
      if (url.origin === origin) {
        if (!exists(url)) broken.push(`${name} links to ${address}, which does not exist`);
      } else if (tag !== "a" && url.protocol !== "data:") {
        broken.push(`${name} loads ${address} from another host`);
      }
    }
  }
  return broken;
}

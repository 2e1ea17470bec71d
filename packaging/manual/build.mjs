// Builds the manual into dist/manual, and fails if a link is broken. `make manual` runs it.
import { cpSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { build } from "vitepress";
import { brokenLinks } from "./links.mjs";
import { base, here, pages, repository, site, sitePath } from "./places.mjs";

// VitePress gets a copy, because it looks for its own modules from the pages' directory.
rmSync(pages, { recursive: true, force: true });
const docs = readdirSync(join(repository, "docs"), { recursive: true }).map((name) => join("docs", name));
for (const name of [...readdirSync(repository), ...docs]) {
  if (/\.(md|png|svg)$/.test(name)) cpSync(join(repository, name), join(pages, sitePath(name)));
}
rmSync(site, { recursive: true, force: true });
await build(here);

const broken = brokenLinks(site, base);
if (broken.length > 0) {
  console.error(broken.join("\n"));
  process.exit(1);
}
console.log("The manual is in dist/manual. To read it: npm --prefix packaging/manual run serve");

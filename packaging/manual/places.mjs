import { join } from "node:path";
import { fileURLToPath } from "node:url";

export const here = fileURLToPath(new URL(".", import.meta.url));
export const repository = join(here, "../..");
export const pages = join(here, ".pages");
export const site = join(repository, "dist/manual");

// base is the path below which a web server offers the site.
export const base = `/${process.env.BASE ?? ""}/`.replace(/\/+/g, "/");

// sitePath turns a README into the first page of its directory.
export const sitePath = (path) => path.replace(/\bREADME\.md/, "index.md");

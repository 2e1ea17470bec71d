// Builds the page into ../built, or the tests into .tests.
import { copyFile, mkdir, readdir, readFile, writeFile } from "node:fs/promises";
import { build } from "esbuild";

const built = process.env.OUT ?? "../built";

if (process.argv[2] === "test") {
  const tests = (await readdir("test")).filter(
    (name) => name.endsWith(".test.ts") || ["scale.ts", "shots.ts", "tasks.ts"].includes(name),
  );
  await build({
    entryPoints: tests.map((name) => `test/${name}`),
    outdir: ".tests",
    bundle: true,
    platform: "node",
    format: "esm",
    outExtension: { ".js": ".mjs" },
    packages: "external",
    jsx: "automatic",
    jsxImportSource: "preact",
  });
} else {
  await mkdir(built, { recursive: true });
  await build({
    entryPoints: { page: "src/main.tsx" },
    outdir: built,
    bundle: true,
    minify: true,
    format: "iife",
    target: "es2022",
    charset: "utf8",
    // These calls are shorter than those of the automatic runtime, which tsconfig.json selects for the type check.
    tsconfigRaw: { compilerOptions: { alwaysStrict: true } },
    jsxFactory: "jsxElement",
    jsxFragment: "Fragment",
    inject: ["src/jsx.ts"],
    legalComments: "none", // The licences are in licenses.txt.
  });
  await build({ entryPoints: { page: "src/style.css" }, outdir: built, bundle: true, minify: true, charset: "utf8" });
  await copyFile("src/index.html", `${built}/index.html`);
  await copyFile("src/icon.svg", `${built}/icon.svg`);
  const license = await readFile("node_modules/preact/LICENSE", "utf8");
  await writeFile(
    `${built}/licenses.txt`,
    `This page contains Preact (https://preactjs.com), with this licence:\n\n${license}`,
  );
}

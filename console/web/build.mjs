// Writes the four files that the server embeds: node build.mjs [FOLDER], by default into dist.
// The result depends only on the sources and package-lock.json.
import { build } from "esbuild";
import { cpSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";

const root = fileURLToPath(new URL(".", import.meta.url));
const outdir = resolve(process.argv[2] ?? join(root, "dist"));
const { dependencies } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));

/** @param {string} name */
function licence(name) {
  const text = readFileSync(join(root, "node_modules", name, "LICENSE"), "utf8");
  return `/*! ${name} ${dependencies[name]}\n\n${text.replaceAll("\r", "").trim()}\n*/`;
}

await build({
  absWorkingDir: root,
  entryPoints: { app: "src/main.tsx" },
  outdir,
  bundle: true,
  minify: true,
  format: "esm",
  target: ["chrome111", "firefox115", "safari16.4"],
  banner: { js: Object.keys(dependencies).map(licence).join("\n"), css: licence("uplot") },
});
cpSync(join(root, "public"), outdir, { recursive: true });

// Imports a page's modules in Node.js.

import { cpSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after } from "node:test";
import { fileURLToPath, pathToFileURL } from "node:url";

/**
 * Returns a function that imports a module by its file name. It uses a copy of the folder and of the shared assets, because Node.js 18
 * reads a `.js` file as a module only below a package.json that says so.
 * @param {string} assets the page's folder, relative to the repository
 */
export function assetLoader(assets) {
  const folder = mkdtempSync(join(tmpdir(), "etcd-sync-assets-"));
  after(() => rmSync(folder, { recursive: true }));
  for (const source of ["common/http/assets", assets]) {
    cpSync(fileURLToPath(new URL(`../../${source}`, import.meta.url)), folder, { recursive: true });
  }
  writeFileSync(join(folder, "package.json"), '{"type": "module"}');
  return (name) => import(pathToFileURL(join(folder, name)));
}

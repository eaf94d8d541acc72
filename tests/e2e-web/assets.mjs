// Imports a page's modules in Node.js.

import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after } from "node:test";
import { fileURLToPath, pathToFileURL } from "node:url";

/**
 * Returns a function that imports a module by its file name. It uses a copy of the folder, because a page's
 * modules expect the shared assets beside them.
 * @param {string} assets the page's folder, relative to the repository
 */
export function assetLoader(assets) {
  const folder = mkdtempSync(join(tmpdir(), "etcd-sync-assets-"));
  after(() => rmSync(folder, { recursive: true }));
  for (const source of ["common/http/assets", assets]) {
    cpSync(fileURLToPath(new URL(`../../${source}`, import.meta.url)), folder, { recursive: true });
  }
  return (name) => import(pathToFileURL(join(folder, name)));
}

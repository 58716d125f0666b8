// Works around a defect of `npm install --global GIT_URL`. npm prepares its temporary clone with a nested `npm install`
// that inherits --global, and so replaces the package's destination with a link to a clone that is then deleted.
//
// `bundleDependencies` in package.json is the other half. npm unpacks a package that bundles anything before its other
// dependencies; without it, they would be written to the destination while the nested install replaces it.
// Any small package without dependencies of its own serves this purpose.
import { existsSync, lstatSync, mkdirSync, realpathSync, unlinkSync } from 'node:fs';
import path from 'node:path';
import { root } from '../setup/set-up.mjs';

/** Turns the link back into an empty directory. Does nothing outside such a nested install. */
export function undoNestedGlobalInstall() {
  const { _PACOTE_NO_PREPARE_: gitDependency, npm_config_global_prefix: prefix } = process.env;
  if (!gitDependency || !prefix) return;
  const destination = path.join(prefix, 'lib', 'node_modules', 'windlass');
  const isLink = lstatSync(destination, { throwIfNoEntry: false })?.isSymbolicLink();
  if (!isLink || !existsSync(destination) || realpathSync(destination) !== root) return;
  unlinkSync(destination);
  mkdirSync(destination);
}

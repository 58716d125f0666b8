// What the names of files and folders say about the projects in them.

import { COMPOSE_FILES } from '../spec/load/file-names.ts';
import { basename } from '../spec/repository-path.ts';

const EXAMPLE_FOLDER =
  /^[._]*(?:skeleton|devcontainer|node_modules|testdata|fixtures|tests|(?:integration|e2e)[_-]tests?)_*$|(?:^|[._-])(?:example|sample|template)s?_*$|^[._]*(?:example|sample|template)[_-]/i;
/** A project's own folder may have one of these names: `docs/compose.yaml` can be a wiki. */
const EXAMPLE_PARENT = /^(?:docs?|test|testing|e2e|demos|vendor|\.github)$/i;
const EXAMPLE_FILE = /(?:^|[._-])(?:example|sample|template|tmpl|dist)[._-]/i;

const RETIRED_WORD =
  '(?:archived|deprecated|disabled|retired|unused|inactive|obsolete|decommissioned|graveyard|old|bak)';
const RETIRED_FOLDER = new RegExp(
  `(?:^|[._ -])${RETIRED_WORD}_*$|^[._]*${RETIRED_WORD}[_ -](?:stacks|services|apps|containers|compose)|^[._]*not[_ -]?(?:in[_ -]?use|used)$`,
  'i',
);
/** `archive/compose.yaml` can be a web archive. */
const RETIRED_PARENT = /^[._z-]*(?:archives?|legacy|trash|parked)_*$/i;
const RETIRED_FILE = new RegExp(`[._-](?:${RETIRED_WORD}|orig)[._-]`, 'i');

export const DEVELOPMENT_FILE = /(?:^|[._-])(?:dev|development|local|debug|test|ci|e2e)\.ya?ml$/i;
export const SHARED_FOLDER = /^[._]*(?:common|base|shared|lib|fragments?|includes?)$/i;
export const OVERRIDE_FOLDER = /(?:^|[._-])(?:overrides?|overlays)$/i;

/**
 * Lists the folders above a file's project. For a file with a default name, such as compose.yaml, the file's own folder
 * is the project itself, and so is not listed.
 */
function listParents(path: string): readonly string[] {
  return path.split('/').slice(0, COMPOSE_FILES.some((name) => name === basename(path)) ? -2 : -1);
}

export function isExample(path: string): boolean {
  const folders = path.split('/').slice(0, -1);
  return (
    EXAMPLE_FILE.test(basename(path)) ||
    folders.some((name) => EXAMPLE_FOLDER.test(name)) ||
    folders.slice(0, -1).some((name) => EXAMPLE_PARENT.test(name))
  );
}

export function isRetired(path: string): boolean {
  const folders = path.split('/').slice(0, -1);
  return (
    RETIRED_FILE.test(basename(path)) ||
    folders.some((name) => RETIRED_FOLDER.test(name) || /^[._]+archives?$/i.test(name)) ||
    listParents(path).some((name) => RETIRED_PARENT.test(name))
  );
}

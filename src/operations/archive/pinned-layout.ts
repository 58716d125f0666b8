// Records a project's Compose files, profiles and env files in the archived Stack document. A restore then selects the
// same ones, wherever the document was in the repository and whatever the overlay holds by then.
import { posix } from 'node:path';
import { archivedHostPath } from '../../core/archive/sealed-path.ts';
import { isWithin } from '../../core/paths.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { dirname } from '../../core/spec/repository-path.ts';

/** An archive-only key that names the repository folder to which the archived paths are relative. */
export const FOLDER_KEY = 'x-folder';

type Document = Record<string, unknown>;

export function pinLayout(document: Document, stack: LoadedStack, usesHost: boolean): Document {
  const { layout } = stack;
  if (layout.kind !== 'compose') return document;
  if (!usesHost && !document['files'] && !layout.envFiles && !stack.vars['COMPOSE_FILE']) return document;
  const folder = findOwnFolder(stack) ?? layout.directory;
  const toRelative = (path: string): string =>
    posix.relative(`/${folder}`, `/${path.startsWith('/') ? archivedHostPath(path) : path}`);
  return {
    ...document,
    [FOLDER_KEY]: folder,
    files: layout.files.map(toRelative),
    ...(layout.profiles.length > 0 ? { profiles: layout.profiles } : {}),
    ...(layout.envFiles ? { envFiles: layout.envFiles.map(toRelative) } : {}),
  };
}

function findOwnFolder({ place, files }: LoadedStack): string | null {
  const paired = /^(stacks\/[^/]+)\.ya?ml$/.exec(place.file)?.[1];
  if (paired === undefined) return dirname(place.file);
  return files.some(({ path }) => isWithin(path, paired)) ? paired : null;
}

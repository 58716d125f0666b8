// The rules for following `include` and `extends`: what a Compose file refers to, where a path leads, and how many
// files a project may read. Both the loader, which reads a commit, and the resolver, which prepares a stack for a
// deploy, follow these rules, each with the variables that it knows.
//
// The loader opens no secrets and contacts no node, so it follows the paths without variables first, and may list more
// files than Compose reads. The resolver visits the files in the order in which Compose merges them. One order for both
// would be simpler, but the loader's order decides which `x-windlass` setting wins and which paths enter a stack's
// source digest, and an upgrade must change neither. For the same reason, the loader reads plain settings such as
// COMPOSE_PROFILES line by line.
import { posix } from 'node:path';
import { asList, asMap } from '../../../json.ts';
import { isWithin } from '../../../paths.ts';
import type { Place } from '../../diagnostic.ts';
import { resolvePath } from '../../repository-path.ts';
import type { Parsed } from '../../yaml.ts';

/** Compose has no limit. This one ends a walk through files that multiply each other's includes. */
export const MAX_COMPOSE_FILES = 1_000;
export const TOO_MANY_FILES = {
  code: 'COMPOSE_TOO_MANY_FILES',
  summary: `the project includes or extends files more than ${MAX_COMPOSE_FILES} times`,
  help: 'split the project into several stacks, or move services into the file that they extend',
};

/** An `include` item or an `extends`, as written. */
export interface FileLink {
  /** Empty for an `extends` within one file. */
  readonly files: readonly string[];
  readonly place: Place;
  /** For `extends`, the service to take. */
  readonly service?: string;
  readonly projectDirectory?: string;
}

export interface Include extends FileLink {
  readonly envFiles: readonly string[];
  /** Whether a key appears twice in different case. Compose may take either, so the file that it reads is unknown. */
  readonly isAmbiguous: boolean;
}

/** A value that is no scalar counts as an empty path, which the resolver refuses. Dropping it could hide a file. */
const listTexts = (value: unknown): string[] =>
  asList(value).map((item) => (typeof item === 'object' ? '' : String(item)));

/** Compose ignores the case of an item's keys, and prefers lower case. */
export function listIncludes(document: Parsed): Include[] {
  return asList(asMap(document.value).include).map((item, index) => {
    const written = typeof item === 'string' ? { path: item } : asMap(item);
    const keys = Object.keys(written);
    const fields = new Map(keys.map((key) => [key.toLowerCase(), written[key.toLowerCase()] ?? written[key]]));
    const [projectDirectory] = listTexts(fields.get('project_directory') || null);
    return {
      files: listTexts(fields.get('path')),
      place: document.place(['include', index]),
      ...(projectDirectory === undefined ? {} : { projectDirectory }),
      envFiles: listTexts(fields.get('env_file')),
      isAmbiguous: fields.size < keys.length,
    };
  });
}

/** Null if the service extends nothing, or names no service, which Compose reports. */
export function readExtends(document: Parsed, name: string): (FileLink & { readonly service: string }) | null {
  const written = asMap(asMap(asMap(document.value).services)[name]).extends;
  const [service] = listTexts(typeof written === 'string' ? written : asMap(written).service);
  if (service === undefined) return null;
  const place = document.place(['services', name, 'extends', 'file']);
  return { files: listTexts(asMap(written).file), place, service };
}

/**
 * Where an interpolated path leads: to a repository path, to an absolute path on the host, or, as null, out of the
 * repository. `root` is the absolute path that the repository has in `$PWD`.
 */
export function locatePath(text: string, base: string, root: string): string | null {
  if (isWithin(text, root)) return resolvePath('', `.${text.slice(root.length)}`);
  if (text.startsWith('/')) return text;
  return base.startsWith('/') ? posix.join(base, text) : resolvePath(base, text);
}

/**
 * Turns Compose's own parse of a file, given as JSON, into documents without line numbers. It is used for a file that
 * our YAML parser rejects, because Compose's parser accepts more.
 */
export const readComposeAnswer = (file: string, answer: string): Parsed[] =>
  (JSON.parse(answer) as unknown[]).map((value) => ({ file, value, place: () => ({ file, line: 0, column: 0 }) }));

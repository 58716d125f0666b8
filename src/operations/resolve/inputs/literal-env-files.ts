// `docker stack deploy` takes the values of an `env_file` literally, while Compose removes quotes and expands variables.
// An override makes Compose read such files in the same way, so that a password does not change with the tool.
import { resolve } from 'node:path';
import type { Resolution } from '../resolution.ts';
import type { FileReference } from './input-files.ts';

export function warnAboutLiteralValues(
  resolution: Resolution,
  { path, place }: FileReference,
  variables: readonly string[],
): void {
  // In a file that is not in git, a line of a multi-line secret can look like the name of a variable.
  const subject = resolution.tracked.get(path) ? `${variables.join(', ')} in ${path}` : `a value in ${path}`;
  resolution.warn({
    code: 'SWARM_ENV_FILE_LITERAL',
    summary: `${subject}: quotes, \`$\` and \`#\` stay in the value, as with \`docker stack deploy\``,
    help: "write the entry as `- path: FILE` for Compose's rules, and add `format: raw` to keep the literal values",
    place,
  });
}

/** Replaces the `env_file` lists of the given services. Relative paths start at `tree`. */
export function buildEnvFileOverride(services: ReadonlyMap<string, readonly FileReference[]>, tree: string): string {
  const lines = [...services].map(([name, references]) => {
    const files = references.map(({ path, copyTo, isOptional, isRaw }) => ({
      path: resolve(tree, copyTo ?? path).replaceAll('$', '$$$$'),
      required: !isOptional,
      ...(isRaw ? { format: 'raw' } : {}),
    }));
    return `  ${JSON.stringify(name)}:\n    env_file: !override ${JSON.stringify(files)}\n`;
  });
  return `services:\n${lines.join('')}`;
}

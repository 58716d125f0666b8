// The result of checking one key of a Compose file.
import type { Diagnostic } from '../../spec/diagnostic.ts';
import type { Path } from '../../spec/yaml.ts';

/** A diagnostic about the key at `path` of Compose's output. It quotes no value that may be a secret. */
export interface KeyFinding extends Pick<Diagnostic, 'severity' | 'code' | 'summary' | 'help'> {
  readonly path: Path;
}

/** Returns the value at a path as the Compose files have it, before Compose adds defaults. */
export type GetWritten = (path: Path) => unknown;

/** For example "`deploy.mode` of service web". */
export function describeKey(path: Path): string {
  const [section, name, ...rest] = path;
  if (rest.length === 0) return `\`${path.join('.')}\``;
  return `\`${rest.filter((key) => typeof key === 'string').join('.')}\` of ${String(section).slice(0, -1)} ${name}`;
}

// Makes the optional paths of windlass.yaml absolute. They are relative to the working directory.
import { resolve } from 'node:path';
import { mapStrings, omitUndefined } from '../../core/json.ts';

/** Leaves out the paths that are not set. */
export const resolvePaths = <Key extends string>(paths: Record<Key, string | undefined>): { [Name in Key]?: string } =>
  mapStrings(omitUndefined(paths), resolve) as { [Name in Key]?: string };

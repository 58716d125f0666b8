// Lists the TypeScript files below a folder, for tests that scan the source.
import { readdirSync } from 'node:fs';
import { join } from 'node:path';

export const listSourceFiles = (folder: string): string[] =>
  readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('.ts'))
    .map((path) => join(folder, path));

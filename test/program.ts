// How tests start the CLI as a separate process, which they do hundreds of times.
import { basename, resolve } from 'node:path';

const bundle = process.env['WINDLASS_TEST_BUNDLE'];

/**
 * Returns the file to run for an entry of scripts/build/bundle.mjs: its bundle under `npm test`, which starts three times as
 * fast, or else its source.
 */
export const entry = (source: string): string =>
  bundle === undefined ? resolve(import.meta.dirname, '..', source) : resolve(bundle, `${basename(source, '.ts')}.mjs`);

export const PROGRAM = entry('src/main.ts');

const folder = process.env['NODE_COMPILE_CACHE'];

/**
 * Add this to a custom environment to keep the compile cache of `npm test`. Without it, each start recompiles all
 * modules.
 */
export const warmStart: Readonly<Record<string, string>> = folder === undefined ? {} : { NODE_COMPILE_CACHE: folder };

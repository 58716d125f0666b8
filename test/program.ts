// How tests start the CLI as a process of its own, which they do some hundred times.
import { basename, resolve } from 'node:path';

const bundle = process.env['WINDLASS_TEST_BUNDLE'];

/** Of an entry of scripts/bundle.mjs: under `npm test` its bundle, made just before, which starts three times as fast; else its source. */
export const entry = (source: string): string =>
  bundle === undefined ? resolve(import.meta.dirname, '..', source) : resolve(bundle, `${basename(source, '.ts')}.mjs`);

export const PROGRAM = entry('src/main.ts');

const folder = process.env['NODE_COMPILE_CACHE'];

/** For an environment of one's own: without what `npm test` sets, each start compiles all modules anew. */
export const warmStart: Readonly<Record<string, string>> = folder === undefined ? {} : { NODE_COMPILE_CACHE: folder };

// The resumable form of `npm run test:release`. scripts/test/run.mjs starts it once the engine and the tools are set up.
import { execFileSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { installPackage } from '../../../test/installed-package.ts';
import type { Inputs } from './inputs.ts';
import { runSuite } from './run-suite.ts';

const ROOT = resolve(import.meta.dirname, '../../..');

/** Builds the command and the package once, for all files. */
async function build(files: readonly string[], inputs: Inputs): Promise<void> {
  const program = join(process.env['WINDLASS_TEST_BUILDS']!, 'program');
  mkdirSync(program);
  execFileSync(process.execPath, [join(ROOT, 'scripts/build/bundle.mjs'), program], { stdio: 'inherit' });
  process.env['WINDLASS_TEST_BUNDLE'] = join(program, 'bundle');
  if (!files.some((file) => inputs.listCode(file).includes('test/installed-package.ts'))) return;
  console.log('release: packing and installing the package');
  // The files that need the package then try again and fail, and the others still run.
  await installPackage().catch((error: unknown) => console.error(`release: the package cannot be built: ${error}`));
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { shard: { type: 'string' }, fresh: { type: 'boolean' }, 'save-times': { type: 'boolean' } },
});
const [index = 0, count = 0] =
  /^(\d+)\/(\d+)$/
    .exec(values.shard ?? '1/1')
    ?.slice(1)
    .map(Number) ?? [];
if (index < 1 || index > count) {
  console.error(`--shard ${values.shard} is not valid: write the shard's number and the number of shards, as in 2/4`);
  process.exit(2);
}
const reports = process.env['WINDLASS_TEST_REPORTS'];
process.exit(
  await runSuite({
    root: ROOT,
    filters: positionals,
    shard: { index, count },
    isFresh: values.fresh ?? false,
    savesTimes: values['save-times'] ?? false,
    report: reports ? resolve(reports, 'release.json') : null,
    prepare: build,
  }),
);

// Tests the scan of a volume with the real find, behind an engine that may lose the end of the output.
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { scanPlace } from '../../../src/adapters/restic/node/scan-place.ts';
import { TREE_ROOT } from '../../../src/ports/trees.ts';

const folder = mkdtempSync(join(tmpdir(), 'wlt-scan-'));
for (const name of ['one', 'two', 'end', 'cache']) writeFileSync(join(folder, name), 'text');
afterAll(() => rmSync(folder, { recursive: true }));

type Loss = (output: Buffer) => Buffer;

function scanWith(losses: Loss[]) {
  const read = async ([program, ...args]: string[], _options: unknown, onOutput: (chunk: Buffer) => void) => {
    const inFolder = args.map((arg) => arg.replace(TREE_ROOT, folder));
    const output = execFileSync(program!, inFolder);
    onOutput(losses.shift()?.(output) ?? output);
  };
  const options = { signal: new AbortController().signal, exclude: ['cache'] };
  return scanPlace({ displayName: 'the volume data', read } as never, options);
}

const loseAll: Loss = () => Buffer.alloc(0);

it.each<[string, Loss]>([
  ['altogether', loseAll],
  ['within an entry', (output) => output.subarray(0, output.indexOf(0) + 4)],
  ['between two entries', (output) => output.subarray(0, output.indexOf(0) + 1)],
])('scans again if the list is cut %s', async (_where, loss) => {
  expect(await scanWith([loss])).toMatchObject({ entryCount: 4, readBytes: 12 });
});

it('fails if the list is cut each time', async () => {
  await expect(scanWith([loseAll, loseAll, loseAll])).rejects.toMatchObject({ code: 'PAYLOAD_FAILED' });
});

// Tests that the rolling sample keeps to its budget, and still reaches every file.
import { expect, it } from 'vitest';
import { readRollingSample, type SampledFile } from '../../../src/adapters/archive/health/rolling-sample.ts';
import { Fault } from '../../../src/core/fault.ts';
import type { SamplePosition, SampleResult } from '../../../src/ports/store-health.ts';

const MIB = 1024 ** 2;
const { signal } = new AbortController();

/** Returns the names that each of four checks reads. Sizes are in MiB, capitals are metadata, and `!` is unreadable. */
async function runChecks(sizes: Record<string, number>, budget: number): Promise<string[]> {
  const rounds: string[] = [];
  let position: SamplePosition | null = null;
  while (rounds.length < 4) {
    let read = '';
    const files = Object.entries(sizes).map(
      ([name, size]): SampledFile => ({
        name,
        kind: /[A-Z]/.test(name) ? 'metadata' : 'data',
        sizeBytes: size * MIB,
        async check() {
          if (name === '!') throw new Fault('ARCHIVE_DENIED', 'refused');
          read += name;
        },
      }),
    );
    const result: SampleResult = await readRollingSample(files, budget * MIB, position, signal);
    position = result.position;
    rounds.push(result.fault ? `${read}!` : read);
  }
  return rounds;
}

it.each([
  ['goes on where it stopped', { a: 1, b: 1, c: 1 }, 2, ['ab', 'ca', 'bc', 'ab']],
  ['saves up for a large file', { a: 5, b: 2 }, 2, ['', '', 'a', 'b']],
  ['gives metadata half of the budget', { A: 0, B: 0, C: 0, a: 0.5, b: 0.5 }, 1, ['ABa', 'CAb', 'BCa', 'ABb']],
  ['passes a file that cannot be read, and keeps reporting it', { '!': 1, a: 1 }, 1, ['!', 'a!', 'a!', 'a!']],
  ['reads nothing without a budget', { A: 0, a: 0 }, 0, ['', '', '', '']],
])('%s', async (_, sizes, budget, expected) => {
  expect(await runChecks(sizes, budget)).toEqual(expected);
});

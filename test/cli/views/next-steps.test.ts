// `init`, `setup` and `protect` print the README's commands.
import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { NEXT_STEPS } from '../../../src/cli/views/next-steps.ts';
import { findProblem } from '../../../src/core/status/next-step.ts';

it('the next steps are the commands of the README, in its order', () => {
  const readme = readFileSync(new URL('../../../README.md', import.meta.url), 'utf8');
  const compact = (line: string): string => line.replace(/ +/g, ' ');
  expect(readme.match(/^sudo windlass .*/gm)?.map(compact)).toEqual(Object.values(NEXT_STEPS).map(compact));
});

it('names the refused tip in the next step after a force push', () => {
  const revision = '5bef42332a4e'.padEnd(40, '0');
  const refused = {
    type: 'Verified',
    status: 'False',
    reason: 'HistoryRewritten',
    message: '',
    revision,
    sinceMs: 0,
  } as const;
  expect(findProblem('shop', [refused])?.help).toContain('`windlass trust accept 5bef42332a4e`');
});

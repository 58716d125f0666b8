// `init`, `setup` and `protect` print the README's commands.
import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { NEXT_STEPS } from '../../../src/cli/views/next-steps.ts';

it('the next steps are the commands of the README, in its order', () => {
  const readme = readFileSync(new URL('../../../README.md', import.meta.url), 'utf8');
  const compact = (line: string): string => line.replace(/ +/g, ' ');
  expect(readme.match(/^sudo windlass .*/gm)?.map(compact)).toEqual(Object.values(NEXT_STEPS).map(compact));
});

// Runs `npm run demo` once, and compares the README's tour with what the demo printed.
import { resolve } from 'node:path';
import { execa } from 'execa';
import { beforeAll, expect, it } from 'vitest';
import { type CommandStep, findDifference, readSteps, type Step } from '../integration/guides/steps.ts';

let output: string;
beforeAll(async () => {
  // The suite has already chosen its engine.
  const env = { FORCE_COLOR: '0', WINDLASS_DOCKER: '' };
  const cwd = resolve(import.meta.dirname, '../..');
  output = (await execa('npm', ['run', '--silent', 'demo'], { cwd, env, timeout: 540_000 })).stdout;
});

/** The demo prints a file with `cat`, where the README names it in a comment. */
const toCommand = (step: Step): Pick<CommandStep, 'command' | 'shown'> =>
  'path' in step ? { command: `cat ${step.path}`, shown: step.text.replace(/.*\n/, '') } : step;

it('prints at most 120 lines', () => {
  expect(output.split('\n').length).toBeLessThanOrEqual(120);
});

it("prints the README's files and transcripts, in the same order", () => {
  let remaining = output.replaceAll(/^── .*/gm, '').split(/^\$ /m);
  for (const { command, shown } of readSteps('../README.md#A tour').map(toCommand)) {
    const index = remaining.findIndex((transcript) => transcript.startsWith(`${command}\n`));
    expect(index, command).not.toBe(-1);
    const transcript = remaining[index]!;
    expect.soft(findDifference(shown, transcript.slice(command.length)), transcript).toBeUndefined();
    remaining = remaining.slice(index + 1);
  }
});

it.each(['ps --all', 'volume ls', 'network ls'])('leaves nothing behind in `docker %s`', async (list) => {
  expect((await execa('docker', list.split(' '))).stdout).not.toContain('demo-shop');
});

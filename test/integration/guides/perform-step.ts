// Performs one step of a guide in a terminal, and checks its exit code and output.
import { expect } from 'vitest';
import { until } from '../../e2e/fleet.ts';
import { findDifference, type Step } from './steps.ts';
import type { Terminal } from './terminal.ts';

/** These only read, so they are repeated while a controller or a server catches up, as a reader would do. */
const REPEATABLE = /^(?:windlass events|curl)\b/;

const OUTPUT = '~/.running-output';
const INTERRUPT = `seen=$(wc -l <${OUTPUT}); kill -INT $running; wait $running; tail -n +$((seen + 1)) ${OUTPUT}`;

/** Waits until the command has printed all that the guide shows, or has exited. */
async function startInBackground(terminal: Terminal, command: string, shown: string): Promise<void> {
  await terminal.run(`: >${OUTPUT}; ${command} >${OUTPUT} 2>&1 & running=$!`);
  const lastLine = `…\n${shown.trimEnd().split('\n').at(-1)}`;
  const { exitCode, output } = await until(
    () => terminal.run(`cat ${OUTPUT}; kill -0 $running`),
    (result) => result.exitCode !== 0 || findDifference(lastLine, result.output) === undefined,
    600_000,
  );
  const result = { exitCode, difference: findDifference(shown, output) };
  expect(result, `$ ${command}\n${output}`).toEqual({ exitCode: 0, difference: undefined });
}

export async function performStep(terminal: Terminal, step: Step): Promise<void> {
  if ('path' in step) return expect((await terminal.save(step.path, step.text)).exitCode).toBe(0);
  const [, lasting] = /^(.*)# keeps running$/.exec(step.command) ?? [];
  if (lasting !== undefined) return startInBackground(terminal, lasting, step.shown);
  const attempt = async () => {
    const { exitCode, output } = await terminal.run(step.command === '^C' ? INTERRUPT : step.command);
    return { exitCode, output, difference: findDifference(step.shown, output) };
  };
  const { output, ...result } = await until(
    attempt,
    ({ difference }) => difference === undefined || !REPEATABLE.test(step.command),
  );
  expect(result, `$ ${step.command}\n${output}`).toEqual({ exitCode: step.exitCode, difference: undefined });
}

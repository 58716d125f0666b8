// Performs one step of a guide in a terminal, and checks its exit code and output.
import { expect } from 'vitest';
import { until } from '../../e2e/fleet.ts';
import { findDifference, type Step } from './steps.ts';
import type { Terminal } from './terminal.ts';

/** These only read, so they are repeated while a controller or a server catches up, as a reader would do. */
const REPEATABLE = /^(?:windlass events|curl)\b/;

export async function performStep(terminal: Terminal, step: Step): Promise<void> {
  if ('path' in step) return expect((await terminal.save(step.path, step.text)).exitCode).toBe(0);
  const attempt = async () => {
    const { exitCode, output } = await terminal.run(step.command);
    return { exitCode, output, difference: findDifference(step.shown, output) };
  };
  const { output, ...result } = await until(
    attempt,
    ({ difference }) => difference === undefined || !REPEATABLE.test(step.command),
  );
  expect(result, `$ ${step.command}\n${output}`).toEqual({ exitCode: step.exitCode, difference: undefined });
}

// A reader's trial repository, for the guides that need more than their own commands.
import { expect, type TestContext } from 'vitest';
import { performStep } from '../integration/guides/perform-step.ts';
import { readSteps } from '../integration/guides/steps.ts';
import { Terminal } from '../integration/guides/terminal.ts';

export const PATIENTLY = { timeout: 900_000 };

export async function startTrial({ onTestFinished }: TestContext) {
  const resources = new AsyncDisposableStack();
  onTestFinished(() => resources.disposeAsync());
  const terminal = resources.adopt(new Terminal(), (opened) => opened.close());
  const follow = async (page: string): Promise<void> => {
    for (const step of readSteps(page)) await performStep(terminal, step);
  };
  const run = async (command: string): Promise<string> => {
    const { exitCode, output } = await terminal.run(command);
    expect(exitCode, `$ ${command}\n${output}`).toBe(0);
    return output.trim();
  };
  const runAtEnd = (command: string): void => resources.defer(async () => void (await terminal.run(command)));
  await follow('getting-started.md#Create a trial repository');
  return { resources, terminal, follow, run, runAtEnd };
}

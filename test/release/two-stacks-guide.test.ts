// Follows the way back from a bad migration for an application whose PostgreSQL is a stack of its own.
import { it } from 'vitest';
import { ensureImage } from '../integration/app-images/debian-image.ts';
import { POSTGRES_15_IMAGE } from '../integration/app-images/postgres-images.ts';
import { performStep } from '../integration/guides/perform-step.ts';
import { readSteps } from '../integration/guides/steps.ts';
import { Terminal } from '../integration/guides/terminal.ts';

const SECTIONS = [
  'getting-started.md#Create a trial repository',
  'guides/restore.md#Create a policy',
  'guides/restore.md#Give the controller the anchor',
  'guides/when-a-release-goes-wrong.md#Take two stacks back',
];

it('Take two stacks back', { timeout: 900_000 }, async ({ onTestFinished }) => {
  await ensureImage(POSTGRES_15_IMAGE);
  const terminal = new Terminal();
  onTestFinished(() => terminal.close());
  for (const step of SECTIONS.flatMap(readSteps)) await performStep(terminal, step);
});

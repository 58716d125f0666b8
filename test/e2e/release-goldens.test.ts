// The release's goldens that need Compose and an engine. The others are in test/compat.
import { rmSync } from 'node:fs';
import { afterAll, expect, it } from 'vitest';
import { readGolden, runCurrent, unpackRelease } from '../compat/release.ts';

const folder = unpackRelease();
afterAll(() => rmSync(folder, { recursive: true, force: true }));

it.each(['validate', 'plan'])('gives the JSON that release 0.1.0 gave for %s', async (name) => {
  const { args, output } = readGolden(name);
  // A plan's digest covers the id of the locally built image; test/compat/digests.test.ts pins it on the simulator.
  if (name === 'plan') output.digest = expect.stringMatching(/^sha256:[0-9a-f]{64}$/);
  expect(JSON.parse(await runCurrent(folder, [...args, '-o', 'json']))).toMatchObject(output);
});

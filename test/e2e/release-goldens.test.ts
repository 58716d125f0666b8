// The releases' goldens that need Compose and an engine. The others are in test/compat.
import { describe, expect, it } from 'vitest';
import { ENGINE_GOLDENS, Installation, RELEASES } from '../compat/release.ts';

describe.each(RELEASES)('release $name', (release) => {
  it.each(ENGINE_GOLDENS)('gave the same JSON for %s', async (name) => {
    await using installation = await Installation.unpack(release);
    const { args, output } = release.readGolden(name);
    // The state names the engine of the machine that recorded it.
    if (name === 'plan') await installation.run(['nodes', 'accept', 'local', '--yes']);
    // A plan's digest covers the id of the locally built image; test/compat/digests.test.ts pins it on the simulator.
    if (name === 'plan') output.digest = expect.stringMatching(/^sha256:[0-9a-f]{64}$/);
    expect(await installation.runJson(args)).toMatchObject(output);
  });
});

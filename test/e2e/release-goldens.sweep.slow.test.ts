// The releases' goldens that need Compose and an engine. The others are in test/compat.
import { describe, expect, it } from 'vitest';
import { ENGINE_GOLDENS, FIRST_RELEASE, Installation, RELEASES } from '../compat/release.ts';
import { sweep } from '../sweep.ts';

describe.each(sweep(RELEASES, [FIRST_RELEASE, RELEASES.at(-1)!]))('release $name', (release) => {
  it.each(ENGINE_GOLDENS)('gave the same JSON for %s', async (name) => {
    await using installation = await Installation.unpack(release);
    const { args, output } = release.readGolden(name);
    // The state names the engine of the machine that recorded it.
    if (name === 'plan') await installation.run(['nodes', 'accept', 'local', '--yes']);
    // A plan's digest covers the id of the locally built image; test/compat/digests.shared.slow.test.ts pins it on the simulator.
    if (name === 'plan') output.digest = expect.stringMatching(/^sha256:[0-9a-f]{64}$/);
    expect(await installation.runJson(args)).toMatchObject(output);
  });
});

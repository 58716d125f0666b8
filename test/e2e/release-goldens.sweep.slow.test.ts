// The releases' goldens that need Compose and an engine. The others are in test/compat.
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { ENGINE_GOLDENS, FIRST_RELEASE, Installation, RECORDED_FOLDER, RELEASES } from '../compat/release.ts';
import { sweep } from '../sweep.ts';

/** A recorded stack mounts a secret by its absolute path, and `validate` warns if the host lacks that file. */
function provideHostSecret(): void {
  const path = join(RECORDED_FOLDER, 'secrets/store-key');
  const created = mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, 'only a test');
  onTestFinished(() => rmSync(created ?? path, { recursive: true, force: true }));
}

describe.each(sweep(RELEASES, [FIRST_RELEASE, RELEASES.at(-1)!]))('release $name', (release) => {
  const goldens = release.listGoldens().filter((name) => ENGINE_GOLDENS.includes(name));
  it.each(goldens)('gave the same JSON for %s', async (name) => {
    await using installation = await Installation.unpack(release);
    const { args, output } = release.readGolden(name);
    if (name === 'validate') provideHostSecret();
    // The state names the engine of the machine that recorded it.
    if (name !== 'validate') await installation.run(['nodes', 'accept', 'local', '--yes']);
    // A plan's digest covers the id of the locally built image; test/compat/digests.shared.slow.test.ts pins it on the simulator.
    if (name === 'plan') output.digest = expect.stringMatching(/^sha256:[0-9a-f]{64}$/);
    const result = await installation.runJson(args);
    // A restore gives this archive's generated host name back, so the request has nothing left to warn of.
    if (name === 'request-by-hand' && output.caveats) {
      expect(output.caveats).toEqual([expect.stringContaining('under its generated host name')]);
      expect(result).not.toHaveProperty('caveats');
      delete output.caveats;
    }
    expect(result).toMatchObject(output);
  });
});

// A kit that a release wrote, and its backup in the replica, bring the controller back with the current program.
import { readFileSync, rmSync } from 'node:fs';
import { expect, it, vi } from 'vitest';
import { sweep } from '../sweep.ts';
import {
  EIGHTH_RELEASE,
  FIFTH_RELEASE,
  FOURTH_RELEASE,
  Installation,
  KIT_PASSPHRASE,
  NINTH_RELEASE,
  SEVENTH_RELEASE,
  SIXTH_RELEASE,
  THIRD_RELEASE,
} from './release.ts';

it.each(
  sweep(
    [THIRD_RELEASE, FOURTH_RELEASE, FIFTH_RELEASE, SIXTH_RELEASE, SEVENTH_RELEASE, EIGHTH_RELEASE, NINTH_RELEASE],
    [THIRD_RELEASE],
  ),
)('restores the controller of release $name from its kit', { timeout: 240_000 }, async (release) => {
  await using installation = await Installation.unpack(release);
  for (const path of ['state', 'overlay', 'api-token']) rmSync(installation.pathOf(path), { recursive: true });
  vi.stubEnv('WINDLASS_KIT_PASSPHRASE', KIT_PASSPHRASE);

  // The kit's own settings have the ports of the recording.
  const settings = ['--config', 'windlass.yaml', '--keep-settings', '--state', 'state', '--overlay', 'overlay'];
  const engine = ['--host', `unix://${installation.pathOf('no-engine.sock')}`];
  const args = ['bootstrap', release.pathOf('kit.age'), ...settings, ...engine, '-o', 'json'];
  // It exits with 1, because no node answers.
  const { code, stdout, stderr } = await installation.run(args).catch((error) => error);
  expect(code, stderr).toBe(1);
  expect(stdout, stderr).not.toBe('');
  expect(JSON.parse(stdout).stacks, stdout).toContainEqual(
    expect.objectContaining({ stack: 'pin-shop', state: 'unchecked' }),
  );

  expect(await installation.run(['vault', 'get', 'token', '--reveal'])).toBe('pinned value');
  expect(readFileSync(installation.pathOf('overlay/stacks/pin-notes/app.env'), 'utf8')).toBe('TOKEN=not-in-git\n');
  expect(readFileSync(installation.pathOf('api-token'), 'utf8')).toContain('the-token-of-the-pinned-release');
  expect(await installation.runJson(['history'])).toMatchObject(release.readGolden('history').output);
});

// A stack whose stored secrets were removed resolves as 2d889ea9 deployed it, so the upgrade recreates no container.
import { mkdirSync, rmSync } from 'node:fs';
import { expect, it } from 'vitest';
import { RECORDED_FOLDER, readDocument, unpackClearSecrets } from '../compat/clear-secrets.ts';

it('resolves to the deployed digest', async () => {
  // The hash of the service covers the path of its secret file.
  rmSync(RECORDED_FOLDER, { recursive: true, force: true });
  mkdirSync(RECORDED_FOLDER);
  const { run, open } = unpackClearSecrets(RECORDED_FOLDER);
  // The state was recorded on another engine.
  await run('nodes', 'accept', 'local', '--yes');
  const { out, err } = await run('plan');
  expect(out + err).not.toContain('ENGINE_CHANGED');
  expect(out + err).not.toMatch(/Clear\d/);
  using database = open();
  const resolved = readDocument(database, 'resolved');
  const { desired } = readDocument(database, 'applied');
  expect(resolved.digest).toBe(desired.digest);
  // A long field was cut off before it was masked, so only its mask may differ.
  const listFields = ({ services }) => ({ ...services[0].fields, 'environment.LONG': '' });
  expect(listFields(resolved)).toEqual(listFields(desired));
});

// A passing trouble of the store must not cost the controller one of the backups that it keeps.
import { mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { DirStore } from '../../../src/adapters/archive/directory/dir-store.ts';
import { BackupStore } from '../../../src/operations/archive/own-backup-store.ts';
import type { BackupSeal } from '../../../src/ports/installation.ts';

const { signal } = new AbortController();
const seal = { sign: () => 'signature', isAuthentic: () => true } as unknown as BackupSeal;

it('prunes only behind a backup that reads back, and spares those that were away or read wrong', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'wl-own-backups-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const store = new DirStore({ directory });
  const backups = new BackupStore({ store, changes: null, isOffHost: async () => false }, seal, 'controller');
  for (let madeAtMs = 1; madeAtMs <= 17; madeAtMs++)
    await backups.put({ generation: 0, madeAtMs }, Buffer.from(`state ${madeAtMs}`), signal);
  const [newest, misread, away] = await backups.list();
  async function whileDisturbed(name: string, content: string | null, work: () => Promise<unknown>) {
    const [path, aside] = [join(directory, name), join(directory, 'aside')];
    renameSync(path, aside);
    if (content !== null) writeFileSync(path, content);
    await work().finally(() => renameSync(aside, path));
  }

  const { digest } = newest!.blob!;
  const refused = whileDisturbed(`blobs/sha256/${digest.slice(0, 2)}/${digest}`, 'wrong', () => backups.prune(signal));
  await expect(refused).rejects.toMatchObject({ code: 'ARCHIVE_DAMAGED' });
  expect(await store.list()).toHaveLength(17);

  await whileDisturbed(`manifests/${misread!.id}.json`, '{}', () => backups.list());
  await whileDisturbed(`manifests/${away!.id}.json`, null, () => backups.prune(signal));
  expect(await store.list()).toHaveLength(11);
  for (const entry of [misread, away]) expect((await store.verify(entry!.id)).wrong).toEqual([]);

  for (const content of ['{}', null]) {
    const [last] = await backups.list();
    for (let step = 1; step <= 8; step++)
      await backups.put({ generation: 0, madeAtMs: last!.madeAtMs + step }, Buffer.from(`${content} ${step}`), signal);
    const [, disturbed] = await backups.list();
    await whileDisturbed(`manifests/${disturbed!.id}.json`, content, async () => {
      await backups.list();
      await backups.prune(signal);
    });
    expect(await store.list()).toHaveLength(11);
    expect(await backups.isIntact(disturbed!.id, signal)).toBe(true);
  }
});

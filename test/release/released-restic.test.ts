// The restic repositories that a release wrote give their data back. What needs no restic is in test/compat.
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { basename } from 'node:path';
import { describe, expect, it } from 'vitest';
import { FIFTH_RELEASE, FOURTH_RELEASE, Installation, SIXTH_RELEASE, THIRD_RELEASE } from '../compat/release.ts';

const OFFSITE = ['--store', 'offsite'];

function remove(installation: Installation, paths: readonly string[]): void {
  for (const path of paths) rmSync(installation.pathOf(path), { recursive: true });
}

/** A cache could hide that a repository is unreadable. Not every release has left both folders. */
function removeCaches(installation: Installation): void {
  for (const path of ['state/restic-cache', 'state/store-cache', 'state/restic-copies'])
    rmSync(installation.pathOf(path), { recursive: true, force: true });
}

/** Verifies an archive, and returns the text of one of its files. */
async function readArchived(
  installation: Installation,
  id: string,
  path: string,
  flags: readonly string[] = [],
): Promise<string> {
  await installation.run(['backups', 'verify', id, ...flags]);
  await installation.run(['backups', 'extract', id, path, '--to', `rescued/${id}`, ...flags]);
  return readFileSync(installation.pathOf(`rescued/${id}/${basename(path)}`), 'utf8');
}

describe.each([THIRD_RELEASE, FOURTH_RELEASE, FIFTH_RELEASE])('archives.restic of release $name', (release) => {
  const { id, manifest } = release.readGolden('backups-show-restic').output;

  it('gives a volume back', async () => {
    await using installation = await Installation.unpack(release);
    expect(manifest.payloads).toMatchObject([{ restic: { snapshot: expect.any(String) } }]);
    expect(await readArchived(installation, id, 'data/note')).toBe('archived');
  });

  it('is not needed to read the volume from the encrypted replica', async () => {
    await using installation = await Installation.unpack(release);
    remove(installation, ['restic', 'state/archives']);
    removeCaches(installation);
    expect(await readArchived(installation, id, 'data/note', OFFSITE)).toBe('archived');
  });
});

it('reads a repository of release 8e99bf17 through the spares of its key and config', async () => {
  await using installation = await Installation.unpack(SIXTH_RELEASE);
  const { id, manifest } = SIXTH_RELEASE.readGolden('backups-show-restic-caveat').output;
  const repository = 'state/archives/restic-nodes/local';
  expect(manifest).toMatchObject({ version: 9, caveats: [{ kind: 'hostname' }] });
  expect(readdirSync(installation.pathOf(`${repository}/reserve`))).not.toEqual([]);
  remove(installation, [`${repository}/config`, `${repository}/keys`]);
  removeCaches(installation);
  rmSync(installation.pathOnServer('store'), { recursive: true });
  const [file] = /rabbit@\w+/.exec(manifest.caveats[0].message)!;
  expect(await readArchived(installation, id, `spool/${file}`)).toBe('42\n');
});

describe('the plain main store of release 4423572d', () => {
  const nodes = [
    { node: 'local', golden: 'backups-show-restic-local', note: 'archived on the controller' },
    { node: 'attic', golden: 'backups-show-restic-node', note: 'archived in the attic' },
  ].map(({ golden, ...rest }) => ({ ...rest, ...FIFTH_RELEASE.readGolden(golden).output }));

  it.each(nodes)('gives a volume back from restic-nodes/$node', async ({ id, manifest, node, note }) => {
    await using installation = await Installation.unpack(FIFTH_RELEASE);
    expect(manifest.version).toBe(8);
    expect(manifest.payloads).toMatchObject([{ format: 'restic', restic: { node } }]);
    expect(existsSync(installation.pathOf(`state/archives/restic-nodes/${node}/config`))).toBe(true);
    remove(installation, ['restic']);
    removeCaches(installation);
    rmSync(installation.pathOnServer('store'), { recursive: true });
    expect(await readArchived(installation, id, 'data/note')).toBe(note);
  });

  it.each(nodes)('is not needed to read restic-nodes/$node of the encrypted replica', async ({ id, node, note }) => {
    await using installation = await Installation.unpack(FIFTH_RELEASE);
    expect(existsSync(installation.pathOnServer(`store/age-v1/restic-nodes/${node}/config.age`))).toBe(true);
    remove(installation, ['restic', 'state/archives']);
    removeCaches(installation);
    expect(await readArchived(installation, id, 'data/note', OFFSITE)).toBe(note);
  });

  it.each(nodes)('is refilled from the replica for the node $node', async ({ id, note }) => {
    await using installation = await Installation.unpack(FIFTH_RELEASE);
    remove(installation, ['restic', 'state/archives']);
    removeCaches(installation);
    await installation.run(['backups', 'fetch', id, '--from', 'offsite']);
    rmSync(installation.pathOnServer('store'), { recursive: true });
    expect(await readArchived(installation, id, 'data/note')).toBe(note);
  });

  it('is refilled from an export', async () => {
    await using installation = await Installation.unpack(FIFTH_RELEASE);
    const { id, note } = nodes[0]!;
    remove(installation, ['restic', 'state/archives']);
    removeCaches(installation);
    rmSync(installation.pathOnServer('store'), { recursive: true });
    await installation.run(['backups', 'import', FIFTH_RELEASE.pathOf('pin-library.bak')]);
    expect(await readArchived(installation, id, 'data/note')).toBe(note);
  });
});

describe('the encrypted main store of release 4423572d', () => {
  async function expectArchives(installation: Installation, flags: readonly string[]): Promise<void> {
    const recorded = JSON.parse(readFileSync(installation.pathOf('archives.json'), 'utf8'));
    const { 'pin-files': files, 'pin-orders': orders } = recorded;
    removeCaches(installation);
    const volume = { kind: 'volume', format: 'restic', restic: { node: 'local' } };
    expect(files.manifest.payloads).toMatchObject([volume]);
    expect(orders.manifest.payloads).toMatchObject([volume, { kind: 'dump', restic: { node: 'local' } }]);
    for (const { id, manifest } of [files, orders]) {
      expect(manifest.version).toBe(8);
      expect(await installation.runJson(['backups', 'show', id, ...flags])).toMatchObject({ id, manifest });
    }
    expect(await readArchived(installation, files.id, 'data/note', flags)).toBe('archived under encryption');
    expect(await readArchived(installation, orders.id, 'db.sql', flags)).toContain(
      '1\tarchived\n2\tarchived\n3\tarchived\n',
    );
  }

  it('gives a volume and a dump back from restic-nodes/local', async () => {
    await using installation = await Installation.unpackWithEncryptedMainStore(FIFTH_RELEASE);
    expect(existsSync(installation.pathOnServer('main/age-v1/restic-nodes/local/config.age'))).toBe(true);
    remove(installation, ['disk']);
    await expectArchives(installation, []);
  });

  it('is not needed to read the volume and the dump from the plain replica', async () => {
    await using installation = await Installation.unpackWithEncryptedMainStore(FIFTH_RELEASE);
    expect(existsSync(installation.pathOf('disk/restic-nodes/local/config'))).toBe(true);
    rmSync(installation.pathOnServer('main'), { recursive: true });
    await expectArchives(installation, ['--store', 'disk']);
  });
});

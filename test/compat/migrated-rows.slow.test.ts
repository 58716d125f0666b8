// The first command rewrites the rows that a release stored in another form, unless its controller would write more.
import { rmSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { openDatabase } from '../../src/adapters/sqlite/database.ts';
import { dumpStore, loadDump } from '../../src/adapters/sqlite/dump.ts';
import { STORE_SCHEMA } from '../../src/adapters/sqlite/schema.ts';
import { openStore } from '../../src/adapters/sqlite/store.ts';
import type { DatabaseDump } from '../../src/core/self-backup/contents.ts';
import type { Store } from '../../src/ports/store.ts';
import { State } from '../../src/state/state.ts';
import { FIRST_RELEASE, Installation, NINTH_RELEASE, RELEASES, type Release } from './release.ts';

const locateDatabase = (installation: Installation) => ({
  directory: installation.pathOf('state'),
  name: 'windlass.db',
  schema: STORE_SCHEMA,
});

function dumpRows(installation: Installation): DatabaseDump {
  const database = openDatabase(locateDatabase(installation));
  try {
    return dumpStore(database, []);
  } finally {
    database.close();
  }
}

function withState<T>(installation: Installation, use: (state: State, store: Store) => T): T {
  const store = openStore({ directory: installation.pathOf('state') });
  try {
    return use(new State(store), store);
  } finally {
    store.close();
  }
}

const expectVersionLists = (installation: Installation): void =>
  withState(installation, (state, store) => {
    expect(store.allApplied().length).toBeGreaterThan(0);
    for (const { stack, desired } of store.allApplied())
      expect(state.stack.deployedVersions.get(stack)?.[0]?.digest, stack).toBe(desired.digest);
  });

const addController = (installation: Installation, release: Release, version: string | undefined): void =>
  withState(installation, ({ controller }) =>
    controller.heartbeat.put({
      owner: 'elsewhere',
      sinceMs: release.recordedAtMs + 600_000,
      ...(version && { version }),
    }),
  );

describe('the migration of rows', { timeout: 60_000 }, () => {
  it.each(RELEASES)('gives each stack of $name its list of versions, and then changes nothing', async (release) => {
    await using installation = await Installation.unpack(release);
    await installation.call(['history']);
    expectVersionLists(installation);
    const migrated = dumpRows(installation);
    await installation.call(['history']);
    expect(dumpRows(installation)).toEqual(migrated);
  });

  it("also covers the rows of a controller's backup", async () => {
    await using installation = await Installation.unpack(FIRST_RELEASE);
    const backup = dumpRows(installation);
    rmSync(installation.pathOf('state/windlass.db'));
    loadDump(locateDatabase(installation), backup);
    expect(withState(installation, (state) => state.stack.deployedVersions.ids())).toEqual([]);
    await installation.call(['history']);
    expectVersionLists(installation);
  });

  it("leaves the schema version that the last release's running controller needs", async () => {
    await using installation = await Installation.unpack(NINTH_RELEASE);
    addController(installation, NINTH_RELEASE, '0.8.0');
    await installation.call(['history']);
    expect(dumpRows(installation).version).toBe(2);
  });

  it.each(['0.7.0', undefined])('changes nothing while a controller of version %s runs', async (version) => {
    await using installation = await Installation.unpack(FIRST_RELEASE);
    addController(installation, FIRST_RELEASE, version);
    const before = dumpRows(installation);
    const refusal = { code: 1, stderr: expect.stringContaining('CONTROLLER_VERSION') };
    await expect(installation.call(['history'])).rejects.toMatchObject(refusal);
    expect(dumpRows(installation)).toEqual(before);
  });
});

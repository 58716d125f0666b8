// The keys, optional fields and signed values that release ce2b481b was the first to store.
import { buffer } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { DirStore } from '../../src/adapters/archive/directory/dir-store.ts';
import { redactor } from '../../src/adapters/process/redact.ts';
import { openStore } from '../../src/adapters/sqlite/store.ts';
import { createAgeEnvelope } from '../../src/adapters/vault/age.ts';
import { openAgeIdentity } from '../../src/adapters/vault/identity.ts';
import { archivedHostPath, SEALED_PREFIX } from '../../src/core/archive/sealed-path.ts';
import { openContent } from '../../src/operations/archive/sealed-content.ts';
import type { StateStore } from '../../src/ports/store.ts';
import { State } from '../../src/state/state.ts';
import { findClientStopCause } from '../../src/state/stops.ts';
import { EIGHTH_RELEASE, Installation, RECORDED_FOLDER } from './release.ts';

const SECRET_PATH = `${RECORDED_FOLDER}/secrets/store-key`;
const databaseArchive = EIGHTH_RELEASE.readGolden('backups-show-absolute').output;
const cleanup = new AsyncDisposableStack();
let installation: Installation;
let store: StateStore;
let state: State;

beforeAll(async () => {
  installation = cleanup.use(await Installation.unpack(EIGHTH_RELEASE));
  store = cleanup.adopt(openStore({ directory: installation.pathOf('state') }), (opened) => opened.close());
  state = new State(store);
});
afterAll(() => cleanup.disposeAsync());

it.each([
  ['pending-cautious', { only: ['data'], hooks: 'cautious' }],
  ['pending-blocked', { target: 'pin-copy', allowBlocked: true }],
  ['by-hand', { only: ['spool'], stays: ['data'], notBefore: '2027-01-04T17:00:00Z', expires: '2027-01-06T00:00:00Z' }],
])('has the signed request %s, which lacks only an approval', async (id, request) => {
  const { evaluation } = await installation.callJson(['requests', id]);
  expect(evaluation.state).toBe('awaitingApprovals');
  expect(evaluation.requester.principal).toBe('admin');
  expect(evaluation.request).toMatchObject(request);
});

it('has the premise of a request for a new stack', async () => {
  const { evaluation } = await installation.callJson(['requests', 'pending-blocked']);
  expect(state.request.premises.get(evaluation.subject)).toMatchObject({
    absent: [{ stack: 'pin-copy', volumes: [] }],
    unrelated: ['database'],
  });
});

it('has a partial restore that chose its hooks, and skipped an action', async () => {
  const { claimed } = await installation.callJson(['requests', 'part']);
  expect(claimed.request.hooks).toBe('auto');
  expect(state.request.restores.get('part')?.plan.only?.skippedActions).toMatchObject([
    { phase: 'post_restore', id: '2' },
  ]);
});

it('has an archive with a secret that is mounted by an absolute path', async () => {
  const directory = installation.pathOf('state');
  const envelope = createAgeEnvelope(openAgeIdentity({ directory, redactor }));
  const path = SEALED_PREFIX + archivedHostPath(SECRET_PATH);
  const { blob } = databaseArchive.manifest.files.find((file: { path: string }) => file.path === path);
  const sealed = await buffer(new DirStore({ directory: `${directory}/archives` }).readBlob(blob.digest));
  const { bytes, isMounted } = await openContent({ envelope, hide: () => {} }, path, sealed);
  expect(String(bytes)).toBe('the archived key');
  expect(isMounted).toBe(true);
});

it('has a restored stack that mounts the archived copy of that secret', () => {
  const { files } = state.archive.syntheticCommits.get(store.applied('pin-store')!.revision)!;
  expect(files.filter(({ isMounted }) => isMounted)).toMatchObject([{ path: archivedHostPath(SECRET_PATH) }]);
});

it("has the backup of a database for its client's update, and the client's failed hook after the restore", () => {
  expect(state.archive.takenForClients.get(databaseArchive.id)).toBe(true);
  expect(state.request.restores.get('database')?.clients).toEqual(['pin-client']);
  expect(state.stack.failedClientHooks.get('pin-client')).toMatchObject({ provider: 'pin-store' });
});

it('has the kept output of a hook', () => {
  expect(state.stack.keptOutputs.get('pin-notes')).toEqual({ 'kept-warning': 'no index' });
});

it('keeps a client down until the unfinished restore of its database ends', async () => {
  await using interrupted = await Installation.unpack(EIGHTH_RELEASE);
  using opened = new DisposableStack();
  const store = opened.adopt(openStore({ directory: interrupted.pathOf('state') }), (store) => store.close());
  const deps = { store, state: new State(store) };
  const ended = deps.state.request.restores.get('database')!;
  for (const { key, value } of EIGHTH_RELEASE.readJson('client-stop.json')) store.putValue(key, value);
  expect(deps.state.stack.clientStops.get('pin-client')?.containers).toMatchObject([{ how: 'stop' }]);
  expect(deps.state.stack.currentSteps.list()).toContainEqual(expect.objectContaining({ stack: 'pin-store' }));
  expect(findClientStopCause(deps, 'pin-client')).not.toBeNull();

  deps.state.request.restores.put('database', ended);
  expect(findClientStopCause(deps, 'pin-client')).toBeNull();
});

// The keys that release 2d889ea9 was the first to store.
import { afterAll, beforeAll, expect, it } from 'vitest';
import { openStore } from '../../src/adapters/sqlite/store.ts';
import type { StateStore } from '../../src/ports/store.ts';
import { State } from '../../src/state/state.ts';
import { Installation, NINTH_RELEASE } from './release.ts';

const cleanup = new AsyncDisposableStack();
let store: StateStore;
let state: State;

beforeAll(async () => {
  const installation = cleanup.use(await Installation.unpack(NINTH_RELEASE));
  store = cleanup.adopt(openStore({ directory: installation.pathOf('state') }), (opened) => opened.close());
  state = new State(store);
});
afterAll(() => cleanup.disposeAsync());

it('has the role of the Compose file of a removed stack', () => {
  expect(state.source.fileRoles.get('stacks/pin-gone/compose.yaml')).toEqual({ role: 'main', stack: 'pin-gone' });
  expect(state.source.acceptedFiles.get()).toMatchObject({ commit: expect.any(String), dropped: [] });
});

it('has the variable that was unset in a deployed stack', () => {
  const { digest } = store.applied('pin-site')!.desired;
  expect(state.stack.unsetVariables.get('pin-site')).toEqual({ digest, names: ['THEME'] });
});

it('has the fingerprint of a deployed secret', () => {
  const { digest, inputs } = state.stack.appliedInputs.get('pin-queue')!;
  expect(digest).toBe(store.applied('pin-queue')!.desired.digest);
  expect(Object.keys(inputs.secret)).toEqual(['queue-key']);
});

it('has the archive from which a restored version was built', () => {
  const { id } = NINTH_RELEASE.readGolden('backups-show-absolute').output;
  expect(state.archive.restoredVersions.get(store.applied('pin-store')!.revision)).toMatchObject({ archive: id });
});

// Opens an empty state directory that is removed when the test ends.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { openStore } from '../../src/adapters/sqlite/store.ts';
import type { StateStore } from '../../src/ports/store.ts';
import { State } from '../../src/state/state.ts';

export function openTestState(): { readonly store: StateStore; readonly state: State } {
  const directory = mkdtempSync(join(tmpdir(), 'windlass-state-'));
  const store = openStore({ directory });
  onTestFinished(() => {
    store.close();
    rmSync(directory, { recursive: true, force: true });
  });
  return { store, state: new State(store) };
}

// Takes backups and runs signed partial restores on a fleet whose controller is running.
import { expect } from 'vitest';
import type { RemoteFleet } from '../hosts/remote-fleet.ts';

let requests = 0;

export async function backUp(fleet: RemoteFleet, stack: string): Promise<string> {
  const { code, out, err } = await fleet.windlass('backup', stack);
  expect(code, err).toBe(0);
  return out.trim();
}

/** Returns the safety archive. */
export async function restoreOnly(
  fleet: RemoteFleet,
  stack: string,
  archive: string,
  ...only: readonly string[]
): Promise<string> {
  const id = `part-${++requests}`;
  await fleet.submitRequest(id, 'restore', stack, '--archive', archive, ...only.flatMap((name) => ['--only', name]));
  const ended = new RegExp(`request ${id} (succeeded|failed|indeterminate|refused)`);
  expect(await fleet.waitFor(() => ended.exec(fleet.log)?.[1], Boolean), fleet.log).toBe('succeeded');
  const { out } = await fleet.runInProcess('requests', id, '-o', 'json');
  const [, safety] = /archived as ([0-9a-f]{64})/.exec(out) ?? [];
  expect(safety, out).toBeDefined();
  return safety!;
}

/** Restores the parts that a safety archive names, as the command does if it gets no `--only`. */
export async function undoRestore(fleet: RemoteFleet, stack: string, safety: string): Promise<void> {
  const { manifest } = await fleet.readJson<{ manifest: { only: string[] } }>('backups', 'show', safety);
  await restoreOnly(fleet, stack, safety, ...manifest.only);
}

// Signs a request, and follows it to its end.
import { Violation, waitFor } from '../judges/violation.ts';
import type { Scene } from './step.ts';

interface Snapshot {
  readonly state: string;
  readonly reason: string;
  readonly detail: string;
}

/** A request backs up, copies and deploys, on a remote node through dozens of helper containers. */
const REQUEST_MS = 240_000;

const hasEnded = ({ state }: Snapshot): boolean => ['succeeded', 'failed'].includes(state);

/** Signs and approves a request, and returns its ID. */
async function submitRequest({ world }: Scene, args: readonly string[]): Promise<string> {
  const id = `request-${world.versions.length}`;
  const flags = ['--id', id, '--reason', 'a test', '--allow-unknown', '--approve', '--yes'];
  await world.windlass.runIn(world.repository.path, 'request', ...args, ...flags);
  await world.noteCommit();
  return id;
}

function waitForRequest({ world, judge }: Scene, id: string, test: (snapshot: Snapshot) => boolean): Promise<Snapshot> {
  const probe = async () => {
    await judge.records.checkSingleCopy();
    const { snapshot } = (await world.windlass.call('GET', `requests/${id}`)) ?? {};
    return snapshot && test(snapshot) && snapshot;
  };
  return waitFor('G8', `${id} ends`, probe, REQUEST_MS);
}

export function requireSucceeded({ state, detail }: Snapshot): void {
  if (state !== 'succeeded') throw new Violation('G5', `the request failed: ${detail}`);
}

/** Runs a request that has no reason to stay pending. It may wait for a while, for example for a heal. */
export async function runRequestToEnd(scene: Scene, ...args: readonly string[]): Promise<Snapshot> {
  return waitForRequest(scene, await submitRequest(scene, args), hasEnded);
}

/** Runs a request that must not fail. Returns why it stays pending instead, or null. */
export async function runRequest(scene: Scene, ...args: readonly string[]): Promise<string | null> {
  const { world, note } = scene;
  const id = await submitRequest(scene, args);
  const snapshot = await waitForRequest(scene, id, (now) => hasEnded(now) || now.reason === 'waits');
  if (hasEnded(snapshot)) {
    requireSucceeded(snapshot);
    return null;
  }
  note(`stays pending, so withdraw it (${snapshot.detail})`);
  await world.windlass.runIn(world.repository.path, 'withdraw', id, '--tag', '--yes');
  return snapshot.detail;
}

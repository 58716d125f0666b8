// Hands a generated host name on to a service's next container, if the service stores data under that name. The name is
// added to the model only as Compose gets it, so it is in no digest, and recreates nothing.
import type { Hostnames } from '../../../core/archive/caveats.ts';
import {
  mayKeepHostname,
  readGeneratedHostname,
  selectHostnamePath,
  toShortId,
} from '../../../core/archive/hostname-data.ts';
import { forEachConcurrently } from '../../../core/async/concurrency.ts';
import { raceAbort } from '../../../core/async/race.ts';
import { listProjectContainers, RUNNING } from '../../../core/diff/containers.ts';
import type { ObservedIndex } from '../../../core/diff/observed-index.ts';
import { Fault } from '../../../core/fault.ts';
import { belongsToHost } from '../../../core/protect/system-folders.ts';
import type { Desired } from '../../../core/state/desired.ts';
import { readSetting } from '../../../core/state/service-fields.ts';
import { isSameLocation, isUnnamed } from '../../../core/storage/location.ts';
import { listKnownUses } from '../../../core/storage/stack-uses.ts';
import type { Use } from '../../../core/storage/uses.ts';
import type { DataLocation } from '../../../ports/data-mover.ts';
import { findUnfinishedRestore } from '../../../state/unfinished-restores.ts';
import type { Dependencies } from '../../dependencies.ts';

const SEARCH_TIMEOUT_MS = 10_000;
const SEARCHES_AT_ONCE = 4;
const LOG_FOLDER = /\/logs?(?:\/|$)/;
/** Data at this target is known to lie under the host name, so it needs no search to answer. */
const RABBITMQ_FOLDER = /^\/(?:var\/lib|bitnami)\/rabbitmq(?:\/|$)/;

interface Subject {
  readonly desired: Desired;
  readonly index: ObservedIndex;
}

/** Returns the names for new containers. A version from an archive gets those that the archived data lies under. */
export const readKeptHostnames = ({ state }: Dependencies, { stack, revision }: Desired): Hostnames => ({
  ...state.stack.keptHostnames.get(stack),
  ...state.archive.syntheticCommits.get(revision)?.hostnames,
});

/** Stores the names that the `services` have data under. Call this before their containers are replaced. */
export async function keepHostnames(
  deps: Dependencies,
  subject: Subject,
  services: readonly string[],
  signal?: AbortSignal,
): Promise<void> {
  const { desired, index } = subject;
  const { keptHostnames } = deps.state.stack;
  const before = keptHostnames.get(desired.stack) ?? {};
  const after = { ...before };
  const containers = listProjectContainers(index, desired.project);
  const timeout = AbortSignal.timeout(SEARCH_TIMEOUT_MS);
  const limited = signal ? AbortSignal.any([signal, timeout]) : timeout;
  // The deployed version counts too, because a rollback returns to it.
  const versions = [...desired.services, ...(deps.store.applied(desired.stack)?.desired.services ?? [])];
  const due = new Set(
    versions.filter((one) => services.includes(one.name) && mayKeepHostname(one)).map(({ name }) => name),
  );
  await forEachConcurrently([...due], SEARCHES_AT_ONCE, async (name) => {
    const kept = before[name];
    // If a restore is rolled back, its containers have the archive's names, and the previous data returns.
    if (kept && findUnfinishedRestore(deps, desired.stack)?.switch) return;
    const uses = listWrittenUses(deps, subject, name);
    const names = listFormerNames(deps, subject, name, uses);
    const found = await findUsedName(deps, uses, names, limited);
    // Only a running service shows that it needs no name. The data of any other may be out of reach for a while.
    const isRunning = containers.some(({ service, state }) => service === name && RUNNING.has(state));
    if (found) after[name] = found;
    else if (found === null && isRunning && kept === names[0]) delete after[name];
    else if (found === undefined && !kept && uses.some(({ target }) => RABBITMQ_FOLDER.test(target)))
      after[name] = names[0]!;
  });
  signal?.throwIfAborted();
  if (JSON.stringify(after) !== JSON.stringify(before)) keptHostnames.put(desired.stack, after);
}

/** Returns the service's last host name if data lies under it, and null if none does or the search fails. */
export async function findDataHostname(deps: Dependencies, subject: Subject, service: string): Promise<string | null> {
  const uses = listWrittenUses(deps, subject, service);
  const names = listFormerNames(deps, subject, service, uses);
  return (await findUsedName(deps, uses, names, AbortSignal.timeout(SEARCH_TIMEOUT_MS))) ?? null;
}

/** Lists the mounts that are written under the service's host name, which a service that joins its network has too. */
function listWrittenUses({ state }: Dependencies, { desired, index }: Subject, owner: string): readonly Use[] {
  const writers = desired.services
    .filter((service) => service.name === owner || readSetting(service, 'network_mode') === `service:${owner}`)
    .map(({ name }) => name);
  return listKnownUses(desired, state.stack.storage.get(desired.stack)?.uses, index).filter(
    ({ service, target, location, isWritable }) =>
      writers.includes(service) &&
      isWritable &&
      !LOG_FOLDER.test(target) &&
      !isUnnamed(location) &&
      !(location.kind === 'path' && belongsToHost(location.path)),
  );
}

/** Lists the name of the service's last container. A new service may have taken over from one that is gone. */
function listFormerNames(
  { state, store }: Dependencies,
  { desired, index }: Subject,
  name: string,
  uses: readonly Use[],
): readonly string[] {
  if (uses.length === 0) return [];
  const containers = listProjectContainers(index, desired.project)
    .filter(({ service }) => service === name)
    .sort((a, b) => a.number - b.number);
  if (containers.length > 0) return containers.map(readGeneratedHostname);
  const own = uses.flatMap(({ service, container }) => (service === name && container ? toShortId(container) : []));
  if (own.length > 0) return [...new Set(own)];
  return [...state.stack.storage.entries()].flatMap(([stack, record]) => {
    const declared = stack === desired.stack ? desired : store.applied(stack)?.desired;
    return record.uses
      .filter((old) => old.isWritable && uses.some(({ location }) => isSameLocation(location, old.location)))
      .filter(({ service }) => !declared?.services.some((other) => other.name === service))
      .flatMap(({ service, container }) => [
        ...(container ? [toShortId(container)] : []),
        ...[state.stack.keptHostnames.get(stack)?.[service] ?? []].flat(),
      ]);
  });
}

/** Returns the first of `names` that has data, null if none has, and undefined if a mount could not be searched. */
async function findUsedName(
  { payloads }: Dependencies,
  uses: readonly Use[],
  names: readonly string[],
  signal: AbortSignal,
): Promise<string | null | undefined> {
  if (!payloads || names.length === 0) return null;
  let isComplete = true;
  const paths: string[] = [];
  await forEachConcurrently(uses, SEARCHES_AT_ONCE, async ({ location }) => {
    const data: DataLocation =
      location.kind === 'path'
        ? { kind: 'folder', path: location.path, within: '/' }
        : { kind: 'volume', name: location.name };
    try {
      paths.push(...(await raceAbort(payloads.findNames(data, names, signal), signal)));
    } catch (error) {
      if (!signal.aborted && !(error instanceof Fault)) throw error;
      // A mounted file has no names in it.
      if (!(error instanceof Fault && error.code === 'PAYLOAD_MISSING')) isComplete = false;
    }
  });
  return names.find((name) => selectHostnamePath(paths, name, []) !== undefined) ?? (isComplete ? null : undefined);
}

/** From the end of a restore on, the archive's names also hold for the versions from git. */
export function adoptRestoredHostnames(deps: Dependencies, desired: Desired): void {
  const names = readKeptHostnames(deps, desired);
  if (Object.keys(names).length > 0) deps.state.stack.keptHostnames.put(desired.stack, names);
}

// Compares the containers or Swarm services that a deploy would replace or remove with what would run instead.

import { relative } from 'node:path';
import type { Change } from '../../core/diff/change.ts';
import { listProjectContainers } from '../../core/diff/containers.ts';
import { findObservedImage } from '../../core/diff/observed-index.ts';
import { findBuildDigest } from '../../core/images/pins.ts';
import { isWithin } from '../../core/paths.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import {
  compareContainer,
  compareMounts,
  type Difference,
  type MountChange,
} from '../../core/takeover/compare-container.ts';
import { listSwarmLosses } from '../../core/takeover/swarm-losses.ts';
import type { Dependencies } from '../dependencies.ts';
import { findLocalData } from '../overlay/local-data.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { getDecryptedDir } from '../sops/plaintext.ts';
import { getStacksDir, getTreeDir, pathWithin } from '../stack-paths.ts';
import { listChangedInjectedFiles } from './injected-files.ts';

export interface ComparedChange {
  /** The change, with `fields` set to the settings that differ between what runs and what would replace it. */
  readonly change: Change;
  readonly losses: readonly string[];
}

/** Lists the settings that an existing container or Swarm service would lose through `change`. */
export async function compareSuccessor(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  change: Change,
): Promise<ComparedChange> {
  const { service, name, cause, repair } = change;
  if (cause === 'service-removed') return { change, losses: [`the service ${service}`] };
  // Zero replicas in the stack's own declaration are no loss. Only Windlass reads that setting, so it was written to
  // switch the service off.
  if (evaluated.stack.replicas[service] === 0) return { change, losses: [] };
  const inService = (losses: readonly string[]): string[] => losses.map((loss) => `${loss} of ${service}`);
  const { desired } = evaluated.resolved;
  if (desired.swarm) {
    const running = evaluated.index.observed.swarm?.services.find(({ ID }) => ID === change.id);
    const wanted = desired.swarm.services.find(({ key }) => key === service);
    return {
      change,
      losses: running && wanted ? inService(listSwarmLosses(change.fields, running.Spec, wanted.spec)) : [],
    };
  }
  if (cause === 'scaled-down') return { change, losses: [`the replica ${name}`] };
  if (repair === 'rename') return { change, losses: inService(['container_name']) };
  if (repair === 'disconnect') return { change, losses: inService([`networks ${change.detail}`]) };
  const container = listProjectContainers(evaluated.index, desired.project).find(({ id }) => id === change.id);
  if (repair !== 'recreate' || !container) return { change, losses: [] };
  const differences = await listDifferences(deps, evaluated, container);
  return {
    change: { ...change, fields: differences.map(({ field }) => field) },
    losses: inService(differences.flatMap(({ loss }) => loss ?? [])),
  };
}

async function listDifferences(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  container: ObservedContainer,
): Promise<readonly Difference[]> {
  const { resolved, index } = evaluated;
  const service = resolved.desired.services.find(({ name }) => name === container.service);
  if (!service) return [];
  const successor = {
    project: await resolved.project(),
    service,
    imageId: (evaluated.images.pins[service.name] ?? findObservedImage(index, service.image))?.id,
    isBuilt: findBuildDigest(resolved.desired, service) !== undefined,
  };
  const equalId = findObservedImage(index, container.imageId) ? null : await deps.engine.findEqualImage(container.id);
  const running = { ...container, imageId: equalId ?? container.imageId };
  const differences = compareContainer(running, await deps.engine.readSettings(container.id), successor);
  const tree = getTreeDir(deps.settings.stateDir, evaluated.name);
  const format = (source: string | null, isReadOnly: boolean): string | null => {
    if (source === null) return null;
    const path = pathWithin(tree, source);
    return `${path === null ? source : `(repository)/${path}`}${isReadOnly ? ':ro' : ''}`;
  };
  for (const mount of compareMounts(container, successor)) {
    const path = `volumes.${mount.target}`;
    differences.push({
      field: { path, before: format(mount.from, mount.wasReadOnly), after: format(mount.to, mount.isReadOnly) },
      loss: (await isMountLost(deps, evaluated, container, mount)) ? path : null,
    });
  }
  for (const { path, hadContent } of await listChangedInjectedFiles(deps, resolved, container))
    differences.push({
      field: { path, before: hadContent ? '(secret)' : null, after: '(other content)' },
      loss: hadContent ? path : null,
    });
  return differences;
}

/**
 * Whether a changed mount loses a setting or read-only content. If the source of a writable mount changes, the storage
 * check deals with its data instead.
 */
async function isMountLost(
  deps: Dependencies,
  { name, stack, resolved }: EvaluatedStack,
  container: ObservedContainer,
  { from, to, wasReadOnly, isReadOnly }: MountChange,
): Promise<boolean> {
  if (from === null) return false;
  if (to === null || wasReadOnly !== isReadOnly) return true;
  if (!wasReadOnly) return false;
  if (!from.startsWith('/') || !to.startsWith('/')) return true;
  const { stateDir } = deps.settings;
  // A mount of a file that Windlass decrypts is no loss: the former tool had its own plaintext of the same file.
  if (isWithin(to, getDecryptedDir(stateDir, name))) return false;
  const host = (await deps.hostFiles.getSides())?.node ?? deps.hostFiles;
  const [old, next] = await Promise.all([host.inspect(from), host.inspect(to)]);
  if (old !== null && old.realPath === next?.realPath) return false;
  const path = pathWithin(getTreeDir(stateDir, name), to);
  if (path === null) return true;
  const isSamePath =
    from.endsWith(`/${path}`) || relative(container.workingDir, from) === relative(resolved.desired.projectDir, to);
  if (!isSamePath) return true;
  // The operator may have copied the files to their new place.
  const query = { path, files: stack.files, isWritable: true, host };
  if (isWithin(from, getStacksDir(stateDir)) || (await findLocalData(deps, { ...query, location: from })).length === 0)
    return false;
  return (await findLocalData(deps, { ...query, location: to, isWritable: false })).length === 0;
}

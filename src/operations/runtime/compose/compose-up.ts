// Creates and starts containers through Compose. The diff alone decides what is recreated, so each `up` either forces
// the recreate or forbids it.

import type { Change } from '../../../core/diff/change.ts';
import { hasComposeHooks, hasPreStartHooks } from '../../../core/diff/compose-hooks.ts';
import { listAnonymousMounts } from '../../../core/diff/containers.ts';
import { startsContainer } from '../../../core/diff/stages.ts';
import type { UpInput } from '../../../ports/container-engine.ts';
import type { ConvergeRun } from './converge-run.ts';
import { startAtFixedAddresses } from './fixed-addresses.ts';
import { reattachVolumes } from './reattach-volumes.ts';
import { removeContainers } from './removals.ts';
import { hasFixedAddress, planStartWaves } from './start-waves.ts';
import { stopService } from './stop-service.ts';
import { upUntilSuperseded } from './supersede-up.ts';
import { applyOwners, listPendingOwners } from './volume-owners.ts';

/** Makes the changes that need Compose, and returns the starts, restarts and signals that are left. */
export async function createAndStart(run: ConvergeRun, changes: readonly Change[]): Promise<readonly Change[]> {
  await removeContainers(
    run,
    changes.filter((change) => change.repair === 'remove'),
  );
  const created = changes.filter(({ repair }) => repair === 'create' || repair === 'recreate');
  for (const change of created) run.beginChange(change);
  const services = new Set([...created.map((change) => change.service), ...listComposeStarts(run, changes)]);
  const dependents = changes.filter(
    ({ cause, service }) =>
      cause === 'dependency-anew' &&
      run.getService(service).dependsOn.some((rule) => rule.restart && services.has(rule.service)),
  );
  if (services.size === 0) return changes;

  // Load the model before anything stops, because that can fail.
  const up = await run.buildUpInput([]);
  const forced = new Set(await reattachVolumes(run, services, up));
  for (const name of services) {
    const outdated = created.filter(({ repair, service }) => repair === 'recreate' && service === name);
    if (outdated.length === 0) continue;
    if (!canReplaceSingly(run, name)) forced.add(name);
    else await stopService(run, run.listContainersOf(outdated), 'retire');
  }
  await stopService(run, run.listContainersOf(created.filter(({ service }) => forced.has(service))), 'recreate');
  // Stop dependents first, as Compose does. After a crash, the next diff then finds them stopped and starts them.
  for (const change of dependents) {
    run.beginChange(change);
    services.add(change.service);
    await stopService(run, run.listContainersOf([change]), 'interrupt');
  }
  await runComposeUp(run, services, forced, (input) =>
    startAtFixedAddresses(
      run,
      () => upUntilSuperseded(run, { ...up, ...input }),
      () => resumeUp(run, up, input.services),
    ),
  );
  return changes.filter(
    (change) => !dependents.includes(change) && !(change.repair === 'start' && services.has(change.service)),
  );
}

/** Starts what an `up` has created before it failed. A one-shot that it has already started must not run again. */
async function resumeUp(run: ConvergeRun, up: UpInput, services: readonly string[]): Promise<void> {
  const started = (await run.observeContainers()).filter(({ id, state, detail }) => {
    const before = run.containers.find((container) => container.id === id);
    return state !== 'created' && detail?.startedAt !== before?.detail?.startedAt;
  });
  const left = services.filter(
    (name) => !run.getService(name).oneShot || !started.some(({ service }) => service === name),
  );
  if (left.length > 0) await upUntilSuperseded(run, { ...up, services: left });
}

type Up = (input: {
  services: string[];
  forceRecreate?: boolean;
  noRecreate?: boolean;
  noStart?: boolean;
}) => Promise<void>;

/**
 * Starts `services`, and recreates the `forced` ones. Compose orders only the services of one call, and
 * `--force-recreate` applies to all of them. So if some containers must be kept, a first call only creates the others,
 * and a second call starts them all.
 */
async function runComposeUp(
  run: ConvergeRun,
  services: ReadonlySet<string>,
  forced: ReadonlySet<string>,
  up: Up,
): Promise<void> {
  const owners = listPendingOwners(run, services);
  // A fixed address can be kept free only on a network that exists, and creating the containers creates that too.
  const createsFirst = owners.length > 0 || run.desired.services.some(hasFixedAddress);
  const kept = [...services].filter(
    (name) => !forced.has(name) && run.containers.some(({ service }) => service === name),
  );
  if (forced.size > 0) {
    // Services without containers take part, because a recreated one may join their namespaces.
    const names = [...services].filter((name) => !kept.includes(name));
    const isComplete = kept.length === 0 && !createsFirst;
    await up({ services: names, forceRecreate: true, noRecreate: false, noStart: !isComplete });
    if (isComplete) return;
  }
  if (createsFirst) await up({ services: [...services], noStart: true });
  if (owners.length > 0) await applyOwners(run, owners);
  for (const wave of planStartWaves([...services].map((name) => run.getService(name))))
    await up({ services: [...wave] });
}

/**
 * Whether the outdated replicas can be removed and added again, which leaves the current ones running. Only Compose's
 * own recreate carries an anonymous volume over, and Compose skips `pre_start` while any replica runs.
 */
function canReplaceSingly(run: ConvergeRun, name: string): boolean {
  const getRepair = (id: string) =>
    run.changes.find((change) => change.id === id && /^(recreate|remove)$/.test(change.repair))?.repair;
  const containers = run.containers.filter(({ service, configHash }) => service === name && configHash !== '');
  const outdated = containers.filter(({ id }) => getRepair(id) === 'recreate');
  return (
    containers.some(({ id }) => getRepair(id) === undefined) &&
    outdated.every((container) => listAnonymousMounts(container).length === 0) &&
    !hasPreStartHooks(run.getService(name))
  );
}

/**
 * Lists the stopped services that Compose must start, because they have hooks, must start in dependency order or have
 * never run. Compose copies inline configs and secrets into a container only when it starts it.
 */
function listComposeStarts(run: ConvergeRun, changes: readonly Change[]): readonly string[] {
  const pending = new Set(changes.filter(startsContainer).map((change) => change.service));
  const listPredecessors = (name: string): readonly string[] => {
    const { parents, dependsOn } = run.getService(name);
    return [...parents, ...dependsOn.map((rule) => rule.service)];
  };
  const needed = new Set([...pending].flatMap(listPredecessors));
  return changes
    .filter((change) => change.repair === 'start')
    .filter(
      ({ service: name, cause }) =>
        cause === 'never-started' ||
        hasComposeHooks(run.getService(name)) ||
        needed.has(name) ||
        listPredecessors(name).some((other) => pending.has(other)),
    )
    .map((change) => change.service);
}

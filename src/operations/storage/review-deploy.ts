// Finds what a deploy or heal will do to a stack's storage. It only reads, and makes no call unless a container that has
// storage is replaced or missing.

import { join } from 'node:path';
import type { ComposeProject } from '../../core/compose/project.ts';
import type { Change } from '../../core/diff/change.ts';
import { listProjectContainers } from '../../core/diff/containers.ts';
import { rebaseUses } from '../../core/preview/rebase-uses.ts';
import { isSameDefinition } from '../../core/render/desired-digest.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { compareStorage, type Finding } from '../../core/storage/compare-storage.ts';
import { isAnonymous } from '../../core/storage/location.ts';
import { withEmptyVolume } from '../../core/storage/moved-data.ts';
import {
  describeFinding,
  describeMove,
  isVolume,
  type LeftBehind,
  type RecordedUse,
  type ReplacementState,
} from '../../core/storage/record.ts';
import type { DeployReview } from '../../core/storage/review.ts';
import {
  isSameMount,
  listCoveredUses,
  listDefinedUses,
  listObservedUses,
  listOtherUses,
  listReattachable,
  mergeUses,
} from '../../core/storage/stack-uses.ts';
import { listModelUses, type Use } from '../../core/storage/uses.ts';
import { getHostname, listConstraints, listEligibleNodes } from '../../core/swarm/constraints.ts';
import { findUnfinishedRestore } from '../../state/unfinished-restores.ts';
import type { Dependencies } from '../dependencies.ts';
import { observeAllContainers } from '../nodes/all-containers.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { inspectFindings } from './check-storage.ts';
import { findMovedUses, readImageVolumes } from './image-volumes.ts';
import { createLocator, observeWorkers } from './swarm-nodes.ts';
import { findCheckoutFiles, isTakenOver, needsMount } from './takeover.ts';

/** Whether the deploy is part of a restore, which replaces the storage on purpose and reports that itself. */
export const isRestoring = (deps: Dependencies, { name, applied, attempt, snapshot }: EvaluatedStack): boolean =>
  attempt?.operation === 'restore' ||
  (applied?.revision !== snapshot.revision.commit && snapshot.origin === 'archive') ||
  // A restore of the archive that the stack already runs from plans the same commit. Only a plan gives it a generation.
  deps.source.variant(snapshot.revision.commit)?.generation !== undefined ||
  findUnfinishedRestore(deps, name) !== null;

/** Swarm keeps the running tasks if only these fields of their service change. */
const OUTSIDE_TASKS = /^deploy\.(?:labels|update_config|rollback_config)(?:\.|$)/;

export function replacesTasks({ repair, cause, fields }: Change): boolean {
  if (repair !== 'update') return repair === 'recreate' || repair === 'remove';
  const isHarmless = ({ path, before, after }: Change['fields'][number]): boolean =>
    OUTSIDE_TASKS.test(path) || (path === 'deploy.replicas' && Number(after) > Number(before));
  return cause === 'update-paused' || !fields.every(isHarmless);
}

export async function reviewDeploy(deps: Dependencies, evaluated: EvaluatedStack): Promise<DeployReview> {
  const { name, diff, index, applied, attempt, resolved } = evaluated;
  const { desired } = resolved;
  const ending = diff.changes.filter((change) =>
    desired.swarm ? replacesTasks(change) : change.repair === 'recreate' || change.repair === 'remove',
  );
  const workers = desired.swarm && ending.length > 0 ? await observeWorkers(deps, index, desired.project) : [];
  const recorded = listRecordedUses(deps, evaluated);
  const { observed, absent } = mergeUses(listObservedUses(desired, index, workers), recorded);
  const isEnding = (use: Use): boolean =>
    ending.some(({ service, id }) => (desired.swarm ? service === use.service : id === use.container));
  const isIdle = ({ service }: Use): boolean =>
    desired.services.some(({ name }) => name === service) && !diff.changes.some((change) => change.service === service);
  // The tasks of a failed deploy never served, so their volumes must not hold up the fix.
  const isOfFailedDeploy = (use: Use): boolean =>
    use.isEphemeral === true && attempt?.touched === true && !recorded.some((other) => isSameMount(use, other));
  // The anonymous volumes of ended tasks are beyond the reach of a deploy.
  const uses = [...observed, ...absent.filter(({ isEphemeral }) => !isEphemeral)];
  const staying = [...observed.filter((use) => !isEnding(use) || isOfFailedDeploy(use)), ...absent.filter(isIdle)];
  if (uses.every((use) => staying.includes(use))) return { uses, after: uses, findings: [] };

  const isRemoved = ({ container }: Use): boolean =>
    ending.some(({ repair, id }) => repair === 'remove' && id === container);
  const inherited = desired.swarm
    ? []
    : [...observed.filter((use) => !isRemoved(use)), ...listReattachable(desired, index, absent)];
  const project = await resolved.project();
  const predicted = await predictUses(deps, evaluated, project, inherited);
  const baseline = resolved.baseline && (await predictUses(deps, evaluated, resolved.baseline, inherited));
  const mounted = [
    ...staying,
    ...(baseline ? rebaseUses(uses, baseline, predicted, listDefinedUses(desired)) : predicted),
  ];
  const moved = await findMovedUses(
    deps,
    evaluated,
    uses.filter((use) => !staying.includes(use)),
    mounted,
  );
  const before = [...uses, ...listCoveredUses(observed, mounted), ...moved];
  const after = [...mounted, ...moved.map(withEmptyVolume)];
  if (compareStorage(before, after).length === 0) return { uses, after, findings: [] };
  const hasFolderMoved = applied !== null && applied.desired.projectDir !== desired.projectDir;
  const isRelevant = (finding: Finding): boolean => {
    const { use, replacement } = finding;
    if (use.isWritable) return true;
    if (isTakenOver(deps, evaluated, finding)) return needsMount(deps, evaluated, finding, project);
    if (isVolume(use.location))
      return replacement !== null && index.volumes.get(use.location.name)?.project === desired.project;
    return hasFolderMoved && isInOverlay(evaluated, use);
  };
  const findings = await inspectFindings({
    stack: name,
    before,
    after,
    // A takeover must keep even a mount that another project shares.
    others: applied === null ? [] : listOtherUses(desired, await observeAllContainers(deps, index)),
    locate: createLocator(deps, index),
    isRelevant,
    findTracked: (finding) =>
      isTakenOver(deps, evaluated, finding) ? findCheckoutFiles(deps, evaluated, finding) : undefined,
    guessesInPreview: true,
  });
  return { uses, after, findings };
}

export function isInOverlay({ applied }: EvaluatedStack, { location }: Use): boolean {
  const overlay = applied?.desired.overlay;
  return overlay?.paths.some((path) => !isVolume(location) && join(overlay.directory, path) === location.path) ?? false;
}

/**
 * Lists the mounts in the stack's storage record. If the stack was deployed without that record, only its deployed
 * definition tells where the data is.
 */
function listRecordedUses(
  { state }: Dependencies,
  { name, applied, index, resolved }: EvaluatedStack,
): readonly RecordedUse[] {
  const record = state.stack.storage.get(name);
  if (record || !applied || applied.desired.swarm) return record?.uses ?? [];
  const containers = listProjectContainers(index, applied.project);
  // Prefer the current form of an unchanged service, because an old record may have masked a path that is now shown.
  const services = applied.desired.services.map(
    (old) => resolved.desired.services.find((now) => now.name === old.name && isSameDefinition(old, now)) ?? old,
  );
  return listDefinedUses({ ...applied.desired, services }, index).filter(
    ({ service, location }) => !isAnonymous(location) && !containers.some((other) => other.service === service),
  );
}

/**
 * Lists the mounts that the stack will have after the deploy. An image is inspected only for a service that has mounts
 * which the Compose model does not declare, because those may come from the image.
 */
async function predictUses(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  project: ComposeProject,
  inherited: readonly Use[],
): Promise<readonly Use[]> {
  const { name, index, resolved } = evaluated;
  const node = getNodeName(name);
  const { swarm } = index.observed;
  const specs = resolved.desired.swarm?.services;
  if (specs) {
    const listSwarmNodes = (service: string): readonly string[] =>
      specs
        .filter(({ key }) => key === service)
        .flatMap(({ spec }) => listEligibleNodes(swarm?.nodes ?? [], listConstraints(spec)).map(getHostname));
    return listModelUses(project, { node, listSwarmNodes });
  }
  const declared = listModelUses(project, { node, index, inherited, listImageVolumes: () => [] });
  const undeclared = inherited.filter(
    (use) => !declared.some(({ service, target }) => service === use.service && target === use.target),
  );
  if (undeclared.length === 0) return declared;
  const volumes = new Map<string, readonly string[] | undefined>();
  for (const service of new Set(undeclared.map(({ service }) => service)))
    volumes.set(service, await readImageVolumes(deps, evaluated, service));
  return listModelUses(project, { node, index, inherited, listImageVolumes: (service) => volumes.get(service) });
}

export function getReplacementState({ index, resolved }: EvaluatedStack, { replacement }: Finding): ReplacementState {
  const { swarm, volumes } = resolved.desired;
  const location = replacement?.location;
  if (swarm || !location || !isVolume(location) || isAnonymous(location) || location.subpath) return undefined;
  if (index.volumes.has(location.name) || volumes.some(({ name, external }) => external && name === location.name))
    return 'existing';
  return (location.device ?? location.share) ? undefined : 'empty';
}

export function toLeftBehind(
  { clock, redact }: Dependencies,
  { snapshot }: EvaluatedStack,
  { kind, use: { service, target, location, movedFrom }, replacement, except }: Finding,
  state?: ReplacementState,
): LeftBehind {
  const facts = { kind, service, target, location, replacement, except };
  return {
    ...facts,
    message: redact(movedFrom === undefined ? describeFinding(facts, state) : describeMove(facts, movedFrom)),
    isUnplanned: false,
    revision: snapshot.revision.commit,
    sinceMs: clock.nowMs(),
  };
}

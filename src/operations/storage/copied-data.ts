// Recognises data that the operator has copied by hand to the new place where a commit mounts it, so that the change is
// not refused as a loss of data. A plan only expects the copy to be complete. The deploy confirms that once nothing
// writes to the original.

import { indexObserved } from '../../core/diff/observed-index.ts';
import { listStoppedServices } from '../../core/state/applied.ts';
import { LABELS } from '../../core/state/labels.ts';
import { contains, formatLocation, isSameLocation, overlaps } from '../../core/storage/location.ts';
import type { DataFinding } from '../../core/storage/review.ts';
import { isSameMount } from '../../core/storage/stack-uses.ts';
import { listContainerUses } from '../../core/storage/uses.ts';
import { findPinnedNode, listConstraints } from '../../core/swarm/constraints.ts';
import { NAMESPACE_LABEL } from '../../core/swarm/objects.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { DataPlace } from './compare-data.ts';
import { compareFiles } from './compare-data.ts';
import { holdsData, inspectLocation } from './inspect-location.ts';
import { createLocator } from './swarm-nodes.ts';

/** How long a plan may compare data. It must not hold up the other stacks, so it leaves larger data to the deploy. */
const PLAN_LIMIT_MS = 5_000;

export interface Confirmation {
  readonly signal?: AbortSignal;
  readonly note: (line: string) => void;
  /** Stops services until the deploy replaces them or fails. If this is absent, the writers must be stopped already. */
  readonly stopServices?: (services: readonly string[]) => Promise<void>;
}

export interface CopyReview {
  readonly copied: readonly DataFinding[];
  /**
   * The findings in `copied` that a plan only assumes to be complete copies, because it had no time to compare them.
   */
  readonly unchecked: readonly DataFinding[];
  /** Says why the confirmation of a copy failed. */
  readonly doubts: readonly string[];
}

interface Candidate {
  readonly finding: DataFinding;
  readonly from: DataPlace;
  readonly to: DataPlace;
}

/**
 * Compares the data of each finding with its new location. Without a `confirmation`, as in a plan, it stops no service.
 */
export async function reviewCopies(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  findings: readonly DataFinding[],
  confirmation?: Confirmation,
): Promise<CopyReview> {
  const [copied, doubts, equal]: [DataFinding[], string[], Candidate[]] = [[], [], []];
  const unchecked: DataFinding[] = [];
  const candidates = await listCandidates(deps, evaluated, findings);
  // A deploy compares each copy twice, before and after the stop, and needs a third of its timeout for the containers.
  const limitMs =
    (confirmation ? (evaluated.stack.timeoutMs ?? deps.settings.timeoutMs) / 3 : PLAN_LIMIT_MS) / candidates.length;
  async function isCopy({ finding, from, to }: Candidate): Promise<boolean> {
    const result = await compareFiles(from, to, { except: finding.except, limitMs, signal: confirmation?.signal });
    if (result === 'too-large' && !confirmation) unchecked.push(finding);
    if (result !== 'too-large' || !confirmation) return result !== 'different';
    doubts.push(`${formatLocation(to.location)} is too large to compare within the stack's \`timeout\``);
    return false;
  }
  const writers = new Set<string>();
  for (const candidate of candidates) {
    const services = await listWriters(evaluated, candidate.from);
    if (services?.length === 0 && wasConfirmed(deps, evaluated.name, candidate.finding)) copied.push(candidate.finding);
    // A copy that differs already is no reason to stop anything.
    else if (services && (await isCopy(candidate))) {
      if (confirmation && services.length > 0) equal.push(candidate);
      else copied.push(candidate.finding);
      for (const service of services) writers.add(service);
    }
  }
  if (!confirmation?.stopServices || equal.length === 0) return { copied, unchecked, doubts };
  confirmation.note(`stopping ${[...writers].join(', ')} to compare the data with its copy`);
  await confirmation.stopServices([...writers]);
  for (const candidate of equal)
    if ((await isCopy(candidate)) && (await listWriters(evaluated, candidate.from))?.length === 0)
      copied.push(candidate.finding);
    else
      doubts.push(
        `${formatLocation(candidate.to.location)} was no longer equal to the data once its writer had stopped`,
      );
  return { copied, unchecked, doubts };
}

async function listCandidates(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  findings: readonly DataFinding[],
): Promise<readonly Candidate[]> {
  const { name, index, diff, allowedLoss, resolved } = evaluated;
  if (allowedLoss || diff.situation === 'drift' || !deps.payloads) return [];
  const locate = createLocator(deps, index);
  const candidates: Candidate[] = [];
  for (const finding of findings) {
    const { kind, use, replacement, contents } = finding;
    if (kind === 'deleted' || !replacement || !holdsData(contents)) continue;
    // A stopped Swarm service does not show which node has its data.
    const recorded = deps.state.stack.storage.get(name)?.uses.find((other) => isSameMount(use, other));
    const { location } = use.location.swarmNode === undefined && recorded ? recorded : use;
    const spec = resolved.desired.swarm?.services.find(({ key }) => key === replacement.service)?.spec;
    if (spec && !(location.swarmNode && findPinnedNode(index.observed.swarm?.nodes ?? [], listConstraints(spec))))
      continue;
    const [from, to] = [await locate(location), await locate(replacement.location)];
    if (from && to && holdsData(await inspectLocation(to, replacement.location, { stack: name })))
      candidates.push({ finding, from: { location, deps: from }, to: { location: replacement.location, deps: to } });
  }
  return candidates;
}

/** Lists the running services that can write to the data. Returns null if the deploy would leave such a container running. */
async function listWriters(
  { resolved: { desired }, diff }: EvaluatedStack,
  { deps, location }: DataPlace,
): Promise<readonly string[] | null> {
  const index = indexObserved(await deps.engine.observe({ inspect: 'known' }));
  const services = new Set<string>();
  for (const container of index.observed.containers) {
    const { state, project, labels, oneOff } = container;
    if (!['running', 'restarting', 'paused'].includes(state) || LABELS.helper in labels) continue;
    const isOwn = (desired.swarm ? labels[NAMESPACE_LABEL] : project) === desired.project && !oneOff;
    // Another stack that mounts a parent folder, as a backup tool does, is not taken for a writer.
    const use = listContainerUses([container], index, { node: location.node }).find(
      (other) => other.isWritable && (isOwn ? overlaps : contains)(location, other.location),
    );
    if (!use) continue;
    const isReplaced = diff.changes.some(
      ({ service, repair }) =>
        service === use.service && (desired.swarm || repair === 'recreate' || repair === 'remove'),
    );
    if (!isOwn || !isReplaced) return null;
    services.add(use.service);
  }
  return [...services];
}

/**
 * Whether this deploy has already confirmed the copy. A migration may have changed the copy since, which is harmless as
 * long as the old writers have stayed stopped.
 */
function wasConfirmed({ state, store }: Dependencies, stack: string, { use }: DataFinding): boolean {
  const { copies } = state.stack.storage.get(stack) ?? {};
  const attempt = store.attempt(stack);
  if (!copies || copies.attemptAtMs !== attempt?.startedAtMs || attempt.lastFault) return false;
  return (
    copies.stopped.every((service) => listStoppedServices(attempt).includes(service)) &&
    copies.originals.some((location) => isSameLocation(location, use.location))
  );
}

// Finds what a deploy would lose of containers whose definition Windlass does not know: those of another tool, its own
// after the state was lost, and those that were made from host files which are gone.

import type { Change } from '../../core/diff/change.ts';
import { listProjectContainers } from '../../core/diff/containers.ts';
import { ignoreCodes } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import { OWNER_LABEL } from '../../core/swarm/spec-fields.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { getTreeDir } from '../stack-paths.ts';
import { addImageWarnings } from './compare-images.ts';
import { compareSuccessor } from './compare-successors.ts';

/** Evaluates the same stack against the same observation at another commit. Null if it cannot be deployed from there. */
export type EvaluateAt = (commit: string) => Promise<EvaluatedStack | null>;

interface Workload {
  /** Windlass created it from this state directory. */
  readonly isOwn: boolean;
  readonly deployedAtMs: number;
}

const MAX_COMMITS_WALKED = 1_000;
const MAX_COMMITS_EVALUATED = 3;
/** The engine lists the time of creation in whole seconds. */
const TIME_RESOLUTION_MS = 1_000;

export class TakeoverReviewer {
  readonly #deps: Dependencies;
  /**
   * Caches `#isExplainedByGit` by stack. A refused stack is reviewed at every resync, and each earlier commit costs a
   * load and a resolve.
   */
  readonly #explanations = new Map<string, { readonly key: string; readonly isExplained: boolean }>();

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** Adds the differing fields and the losses to the diff. It makes no call unless unknown containers would change. */
  async review(planned: EvaluatedStack, evaluateAt: EvaluateAt): Promise<EvaluatedStack> {
    const evaluated = addImageWarnings(planned);
    const { diff } = evaluated;
    const unknown = this.#findUnknown(evaluated);
    if (unknown.size === 0) return evaluated;
    const compared = await Promise.all(
      diff.changes.map((change) =>
        unknown.has(change) ? compareSuccessor(this.#deps, evaluated, change) : { change, losses: [] },
      ),
    );
    const changes = compared.map(({ change }) => change);
    const losses = [...new Set(compared.flatMap((result) => result.losses))];
    if (losses.length === 0 || (await this.#isExplainedByGit(evaluated, [...unknown.values()], evaluateAt)))
      return { ...evaluated, diff: { ...diff, changes } };
    const warnings = [...diff.warnings, `loses ${losses.join(', ')}`];
    return { ...evaluated, diff: { ...diff, changes, warnings, losses } };
  }

  #findUnknown(evaluated: EvaluatedStack): ReadonlyMap<Change, Workload> {
    const { snapshot, resolved, diff, applied, attempt } = evaluated;
    const unknown = new Map<Change, Workload>();
    // A restore replaces the stack on purpose, and a deploy that has changed containers was reviewed before.
    if (snapshot.origin === 'archive' || (attempt?.touched && attempt.digest === resolved.desired.digest))
      return unknown;
    if (diff.changes.some(({ cause }) => cause === 'foreign-project')) return unknown;
    const hasLostFiles = listLostFiles(evaluated).length > 0;
    for (const change of diff.changes) {
      const workload = findWorkload(this.#deps, evaluated, change);
      if (workload === null) continue;
      // A service of a disabled profile is taken over only when a later commit enables it.
      const isDeployed = applied?.desired.services.some(({ name }) => name === change.service);
      const isKnown = applied
        ? isDeployed || workload.isOwn || change.repair === 'remove'
        : workload.isOwn && attempt !== null;
      if (!isKnown || hasLostFiles) unknown.set(change, workload);
    }
    return unknown;
  }

  /**
   * Whether the commit from which Windlass deployed the containers still reproduces their settings. If so, later
   * commits asked for the differences, which are then no losses.
   */
  async #isExplainedByGit(
    evaluated: EvaluatedStack,
    workloads: readonly Workload[],
    evaluateAt: EvaluateAt,
  ): Promise<boolean> {
    const { name, snapshot, resolved, diff } = evaluated;
    const key = [snapshot.revision.commit, resolved.desired.digest, diff.observedDigest].join();
    const known = this.#explanations.get(name);
    if (known?.key === key) return known.isExplained;
    let isExplained = false;
    for (const commit of await this.#listDeployedCommits(evaluated, workloads)) {
      const earlier = await evaluateAt(commit);
      if (earlier === null) continue;
      const changes = earlier.diff.changes.filter((change) => findWorkload(this.#deps, earlier, change));
      const compared = await Promise.all(changes.map((change) => compareSuccessor(this.#deps, earlier, change)));
      isExplained = compared.every(({ losses }) => losses.length === 0);
      if (isExplained) break;
    }
    this.#explanations.set(name, { key, isExplained });
    return isExplained;
  }

  /**
   * Lists the commits from which Windlass may have deployed the containers. Without a record of the deploy, those are
   * the last commits that existed when the newest container was created.
   */
  async #listDeployedCommits(evaluated: EvaluatedStack, workloads: readonly Workload[]): Promise<readonly string[]> {
    const { snapshot, applied } = evaluated;
    if (applied && listLostFiles(evaluated).length > 0) return [applied.revision];
    if (!workloads.every(({ isOwn }) => isOwn)) return [];
    const { source } = this.#deps;
    const latestMs = Math.max(...workloads.map(({ deployedAtMs }) => deployedAtMs)) + TIME_RESOLUTION_MS;
    const commits: string[] = [];
    let [commit] = (await source.commit(snapshot.revision.commit)).parents;
    for (let walked = 0; commit && walked < MAX_COMMITS_WALKED && commits.length < MAX_COMMITS_EVALUATED; walked++) {
      const facts = await source.commit(commit).catch(ignoreCodes('GIT_OBJECT_MISSING'));
      if (facts && facts.committedAtMs <= latestMs) commits.push(commit);
      commit = facts?.parents[0];
    }
    return commits;
  }
}

/** The env and Compose files that the last deploy read from the host, and that this one would not. */
export const listLostFiles = ({ applied, resolved }: EvaluatedStack): readonly string[] =>
  applied?.desired.hostInputs?.filter((path) => !resolved.desired.hostInputs?.includes(path)) ?? [];

/** Null if the change concerns no existing container or Swarm service. */
function findWorkload(deps: Dependencies, { name, resolved, index }: EvaluatedStack, { id }: Change): Workload | null {
  const tree = getTreeDir(deps.settings.stateDir, name);
  const service = index.observed.swarm?.services.find(({ ID }) => ID === id);
  if (service)
    return {
      isOwn: isWithin(service.Spec.Labels?.[OWNER_LABEL] ?? '', tree),
      deployedAtMs: Date.parse(service.UpdatedAt),
    };
  const container = listProjectContainers(index, resolved.desired.project).find((other) => other.id === id);
  return container ? { isOwn: isWithin(container.workingDir, tree), deployedAtMs: container.createdAtMs } : null;
}

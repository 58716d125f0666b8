// Evaluates stacks by comparing their desired, observed and applied state, without changing the engine.

import type { DiffInput } from '../../core/diff/context.ts';
import { listReloadMounts } from '../../core/diff/mounts.ts';
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { hasLostSharedData, listFailedOneShots } from '../../core/diff/one-shots.ts';
import { joinsOtherContainers, lacksContainersForDiff } from '../../core/diff/other-containers.ts';
import { assumeEmptyEngine, findObservationFault } from '../../core/diff/partial-observation.ts';
import { asFault, Fault, ignoreCodes, ignoreFault } from '../../core/fault.ts';
import { isSameReference } from '../../core/images/pins.ts';
import { unpinLostBuilds } from '../../core/images/required-images.ts';
import type { ImageOptions } from '../../core/images/select-images.ts';
import {
  inferDependencies,
  listDeclaredDependencies,
  listRequiredStacks,
  mayDependOnOthers,
} from '../../core/plan/dependencies.ts';
import { listStacksOnNode } from '../../core/spec/fleet-index.ts';
import type { LoadedFleet, LoadedStack } from '../../core/spec/loaded.ts';
import { hasPartialDeploy } from '../../core/state/applied.ts';
import { type Desired, listSources } from '../../core/state/desired.ts';
import type { ImageSelection } from '../../core/state/image-pin.ts';
import { isOutageCode } from '../../core/status/fault-reason.ts';
import { rediscoverGeneration } from '../../state/data-generations.ts';
import type { Dependencies } from '../dependencies.ts';
import { findStackSafeguards } from '../hooks/stack-safeguards.ts';
import { validateHooks } from '../hooks/validate-references.ts';
import { pinResolved } from '../images/pin-model.ts';
import { dropRecordedUpdates, selectChangedImages, selectStackImages } from '../images/stack-images.ts';
import { listLostSources } from '../mounted-files/lost-sources.ts';
import { loadOwnership } from '../mounted-files/ownership.ts';
import type { ResolvedStack } from '../mounted-files/stack-mounts.ts';
import { renderDeclaration } from '../resolve/declaration.ts';
import {
  type EvaluatedStack,
  getEvaluatedStack,
  listChangedStacks,
  type StackEvaluation,
} from '../resolve/evaluated-stack.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import type { Resolved } from '../resolve/resolved.ts';
import type { ResolveOptions, Resolver } from '../resolve/resolver.ts';
import { findForbiddenChange } from '../runtime/forbidden-changes.ts';
import type { Node } from '../runtime/node.ts';
import { findDamagedPlaintext } from '../sops/plaintext.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { getTreeDir, withoutOmittedFiles } from '../stack-paths.ts';
import { reviewRunningStack } from '../storage/track-storage.ts';
import { recordLostOverlayFolder } from '../storage/vanished-data.ts';
import { recordUnchangedContainers } from '../takeover/keep-containers.ts';
import { TakeoverReviewer } from '../takeover/review-takeover.ts';
import { listAddedNegations } from './added-negations.ts';
import { refuseAddressedPorts } from './addressed-ports.ts';
import { checkAllStorage, type DataRefusal, findDataRefusal } from './data-checks.ts';
import { recordDeclaredVolumes } from './declared-volumes.ts';
import { findHandovers } from './handover.ts';
import { type FleetAccess, findNodeHandovers } from './node-handover.ts';
import { holdsAllClaims } from './port-and-name-claims.ts';
import {
  filterOutgoing,
  findClaimConflicts,
  NO_OUTGOING_STACKS,
  type OutgoingStacks,
} from './port-and-name-conflicts.ts';
import { checkRenamedData, listKeptStacks } from './renamed-stacks.ts';
import { rediscoverRetirement } from './retired-marks.ts';
import { assertSameRuntime } from './runtime-change.ts';
import { followRecordedImages, trackOutsideImages, withOutsideImages } from './track-outside-images.ts';

/** Divides the stacks into groups that are evaluated one after another. It can let other work run between them. */
export type Slicer = (names: readonly string[]) => AsyncIterable<readonly string[]> | Iterable<readonly string[]>;

/** A rollback always keeps the deployed values. */
type EvaluationOptions = ImageOptions & Pick<ResolveOptions, 'keepsValues'>;

export class StackEvaluator {
  readonly #deps: Dependencies;
  readonly #resolver: Resolver;
  readonly #node: Node;
  readonly #fleet: FleetAccess;
  readonly #takeovers: TakeoverReviewer;
  /**
   * Remembers each stack's last desired state. The controller reconciles stacks one by one, yet their order depends on
   * what the others declare.
   */
  readonly #projects = new WeakMap<LoadedStack, Desired>();

  constructor(deps: Dependencies, resolver: Resolver, node: Node, fleet: FleetAccess) {
    this.#deps = deps;
    this.#resolver = resolver;
    this.#node = node;
    this.#fleet = fleet;
    this.#takeovers = new TakeoverReviewer(deps);
  }

  /**
   * Evaluates the named stacks of this node against one observation. Pruned stacks and those that `isAbsent` selects claim no ports
   * or names. An observation of single projects is replaced by one of the whole node if other containers matter.
   */
  async evaluate(
    names: readonly string[],
    snapshot: FleetSnapshot,
    observation: ObservedIndex,
    fleetOutgoing: OutgoingStacks = NO_OUTGOING_STACKS,
    isAbsent: (stack: LoadedStack) => boolean = () => false,
    imageOptions: EvaluationOptions = {},
    slice: Slicer = (all) => [all],
  ): Promise<readonly StackEvaluation[]> {
    const hasSwarmStack = names.some((name) => snapshot.fleet.stacks.get(name)?.runtime === 'swarm');
    const index = assumeEmptyEngine(hasSwarmStack ? await this.#node.observer.includeSwarm(observation) : observation);
    const outgoing = filterOutgoing(fleetOutgoing, this.#node.name);
    const results: StackEvaluation[] = [];
    const evaluateAll = (group: readonly string[]): Promise<StackEvaluation[]> =>
      Promise.all(
        group.map(async (name) => this.#reviewTakeover(await this.evaluateStack(name, snapshot, index, imageOptions))),
      );
    for await (const group of slice(names)) {
      const evaluated = await evaluateAll(group);
      results.push(...evaluated);
      // Each further group could wait for the same timeout, such as the vault's, so the rest is evaluated at once.
      if (evaluated.some((result) => result.kind === 'refused' && isOutageCode(result.fault.code))) break;
    }
    const rest = await evaluateAll(names.slice(results.length));
    const { onlyProjects } = index.observed;
    if (onlyProjects && this.#needsAllContainers([...results, ...rest], snapshot, outgoing)) {
      const whole = await this.#node.observer.observe([...onlyProjects, ...names]);
      return this.evaluate(names, snapshot, whole, fleetOutgoing, isAbsent, imageOptions, slice);
    }
    const { startsEmpty = [], acceptsLoss = [] } = fleetOutgoing;
    const { evaluations, storageFaults } = await checkAllStorage(
      this.#deps,
      this.#addInferredDependencies([...results, ...rest], snapshot, index),
      (name) => ({
        allowedLoss: startsEmpty.includes(name) ? 'any' : 'rollback' in imageOptions ? 'on-disk' : undefined,
        acceptsLoss: acceptsLoss.includes(name),
      }),
      (evaluated) => this.#readSettings(evaluated, 'rollback' in imageOptions),
    );
    const renames = await this.#checkRenames(evaluations, snapshot, index, outgoing);
    const kept = [
      ...[...renames.values()].flatMap(listKeptStacks),
      ...(await this.#listChangingNode(evaluations, snapshot, index, outgoing)),
    ];
    const leaving = { ...outgoing, pruned: outgoing.pruned.filter(({ stack }) => !kept.includes(stack)) };
    const conflicts = findClaimConflicts(
      evaluations.filter(
        (evaluation): evaluation is EvaluatedStack => evaluation.kind === 'evaluated' && !isAbsent(evaluation.stack),
      ),
      index,
      leaving,
    );
    const refusals = new Map<string, DataRefusal>();
    const facts = {
      leaving,
      renames,
      conflicts,
      storageFaults,
      plansRestore: 'archived' in imageOptions,
      upgrades: fleetOutgoing.upgrades ?? [],
    };
    for (const evaluation of evaluations.filter((candidate) => candidate.kind === 'evaluated')) {
      const refusal = await findDataRefusal(this.#deps, this.#fleet, evaluation, facts);
      if (refusal) refusals.set(evaluation.name, refusal);
    }
    const blocked = new Set(
      evaluations.filter((evaluation) => evaluation.kind !== 'evaluated').map((evaluation) => evaluation.name),
    );
    for (const name of [...conflicts.keys(), ...refusals.keys()]) blocked.add(name);
    return evaluations.map((evaluation) => {
      if (evaluation.kind !== 'evaluated' || (evaluation.diff.changes.length === 0 && !refusals.has(evaluation.name)))
        return evaluation;
      // A stack that has moved and was replaced by its successor is never deployed, so it gets no error. Its hold says
      // what must change in git.
      if (this.#deps.store.holds(evaluation.name).some(({ replacedBy }) => replacedBy !== undefined)) return evaluation;
      const forbidden = findForbiddenChange(evaluation);
      const refusal = forbidden ? { fault: forbidden } : refusals.get(evaluation.name);
      const fault = refusal?.fault ?? conflicts.get(evaluation.name) ?? checkDependencies(evaluation, blocked);
      if (!fault) return evaluation;
      const evaluated = refusal?.stakes ? { ...evaluation, stakes: refusal.stakes } : evaluation;
      return { kind: 'refused', name: evaluation.name, stack: evaluation.stack, fault, evaluated };
    });
  }

  /** A commit that changes only settings deploys nothing, so an earlier revision may have outdated ones. */
  async #readSettings({ name, stack, snapshot, applied }: EvaluatedStack, isRollback: boolean): Promise<LoadedStack> {
    const { state, source } = this.#deps;
    const accepted = state.source.acceptedCommits.get(source.spec.name);
    if (accepted === null || (!isRollback && snapshot.revision.commit !== applied?.revision)) return stack;
    return (await this.#fleet.reader.read(accepted).catch(ignoreFault))?.fleet.stacks.get(name) ?? stack;
  }

  /** Whether the checks across stacks depend on the containers of other projects. */
  #needsAllContainers(
    results: readonly StackEvaluation[],
    { fleet }: FleetSnapshot,
    outgoing: OutgoingStacks,
  ): boolean {
    // A pruned stack may hand its ports and names over.
    if (outgoing.pruned.length > 0) return true;
    return results.some((result) => {
      const evaluated = getEvaluatedStack(result);
      if (!evaluated) return false;
      const { index, applied, resolved } = evaluated;
      // The stack's diff has already needed an observation of all containers.
      if (!index.observed.onlyProjects) return true;
      // A new stack may already run under another name or runtime.
      if (applied === null) return true;
      if (!holdsAllClaims(resolved.desired, index)) return true;
      // The order of the stacks depends on whether the containers that they join exist.
      return mayDependOnOthers(resolved.desired, index) && this.listKnownProjects(fleet).some(joinsOtherContainers);
    });
  }

  async #reviewTakeover(evaluation: StackEvaluation): Promise<StackEvaluation> {
    if (evaluation.kind !== 'evaluated') return evaluation;
    const { name, stack, index } = evaluation;
    try {
      return await this.#takeovers.review(evaluation, async (commit) => {
        const snapshot = await this.#fleet.reader.read(commit).catch(ignoreCodes('GIT_OBJECT_MISSING'));
        const earlier = snapshot && (await this.evaluateStack(name, snapshot, index));
        if (earlier?.kind === 'refused' && isOutageCode(earlier.fault.code)) throw earlier.fault;
        return earlier?.kind === 'evaluated' ? earlier : null;
      });
    } catch (error) {
      return { kind: 'refused', name, stack, fault: asFault(error, 'COMPOSE_FAILED'), evaluated: evaluation };
    }
  }

  /** A stack that waits for its successor on another node keeps running, so no stack of this node can take over from it. */
  async #listChangingNode(
    evaluations: readonly StackEvaluation[],
    snapshot: FleetSnapshot,
    index: ObservedIndex,
    { pruned }: OutgoingStacks,
  ): Promise<readonly string[]> {
    const wanted = findHandovers(listChangedStacks(evaluations), index, pruned).map(({ predecessor }) => predecessor);
    return (await findNodeHandovers(this.#fleet, snapshot, wanted)).map(({ predecessor }) => predecessor.stack);
  }

  /** Also checks the new stacks that were not selected: their former names must not be handed over to another stack. */
  async #checkRenames(
    evaluations: readonly StackEvaluation[],
    snapshot: FleetSnapshot,
    index: ObservedIndex,
    outgoing: OutgoingStacks,
  ): Promise<ReadonlyMap<string, Fault>> {
    const faults = new Map<string, Fault>();
    const isNew = (name: string): boolean => this.#deps.store.applied(name) === null;
    if (outgoing.undeclared.length === 0) return faults;
    const selected = new Set(evaluations.map(({ name }) => name));
    const unselected = (outgoing.pruned.length > 0 ? listStacksOnNode(snapshot.fleet, this.#node.name) : [])
      .map(({ name }) => name)
      .filter((name) => !selected.has(name) && isNew(name));
    const others = await Promise.all(unselected.map((name) => this.evaluateStack(name, snapshot, index)));
    for (const evaluation of [...evaluations, ...others]) {
      if (evaluation.kind !== 'evaluated') continue;
      // If the node's engine is down and another Swarm manager answers for it, the Compose containers cannot be seen.
      // Then nothing tells whether a new stack continues the data of a Compose stack.
      const unseen =
        isNew(evaluation.name) && index.observed.engineFault
          ? findObservationFault(index.observed, ...outgoing.undeclared)
          : null;
      const fault = unseen ?? (await checkRenamedData(this.#deps, evaluation, outgoing));
      if (fault) faults.set(evaluation.name, fault);
    }
    return faults;
  }

  #addInferredDependencies(
    results: readonly StackEvaluation[],
    { fleet }: FleetSnapshot,
    index: ObservedIndex,
  ): readonly StackEvaluation[] {
    const evaluated = results.filter((result) => result.kind === 'evaluated');
    for (const { stack, resolved } of evaluated) this.#projects.set(stack, resolved.desired);
    if (!evaluated.some(({ resolved }) => mayDependOnOthers(resolved.desired, index))) return results;
    const inferred = inferDependencies(fleet.stacks, this.listKnownProjects(fleet), index);
    return results.map((result) =>
      result.kind === 'evaluated'
        ? { ...result, dependencies: [...result.dependencies, ...(inferred.get(result.name) ?? [])] }
        : result,
    );
  }

  /** The last desired state of each stack of this node that was evaluated at its declaration in `fleet`. */
  listKnownProjects(fleet: LoadedFleet): readonly Desired[] {
    return listStacksOnNode(fleet, this.#node.name).flatMap((stack) => this.#projects.get(stack) ?? []);
  }

  async evaluateStack(
    name: string,
    snapshot: FleetSnapshot,
    observation: ObservedIndex,
    imageOptions: EvaluationOptions = {},
  ): Promise<StackEvaluation> {
    const broken = snapshot.fleet.broken.get(name);
    if (broken) return { kind: 'invalid', name, diagnostics: broken };
    const stack = snapshot.fleet.stacks.get(name);
    if (!stack)
      return {
        kind: 'refused',
        name,
        stack: null,
        fault: new Fault('NOT_FOUND', `stack ${name} is not declared`),
        evaluated: null,
      };
    const index = assumeEmptyEngine(observation);
    const unobserved = findObservationFault(index.observed, stack, this.#deps.store.applied(name));
    if (unobserved) return { kind: 'refused', name, stack, fault: unobserved, evaluated: null };
    let resolved: Resolved;
    try {
      rediscoverGeneration(this.#deps.state, name, getTreeDir(this.#deps.settings.stateDir, name), index);
      rediscoverRetirement(this.#deps, name, index);
      await recordDeclaredVolumes(this.#deps, this.#resolver, name);
      const keepsValues = imageOptions.keepsValues || 'rollback' in imageOptions;
      const negations = keepsValues ? [] : await listAddedNegations(this.#fleet, stack, snapshot);
      if (negations.length > 0) return { kind: 'invalid', name, diagnostics: negations };
      resolved = await this.#resolver.resolve(stack, snapshot, undefined, { keepsValues });
      await assertSameRuntime(this.#deps, stack, resolved.desired, index);
      await recordUnchangedContainers(this.#deps, stack, resolved, index);
      await trackOutsideImages(this.#deps, name, index);
      const hookErrors = await validateHooks(this.#deps, stack, snapshot, resolved.desired);
      if (hookErrors.length > 0) return { kind: 'invalid', name, diagnostics: hookErrors };
      const portErrors =
        'rollback' in imageOptions ? [] : refuseAddressedPorts(this.#deps, stack, resolved.desired, index.observed);
      if (portErrors.length > 0) return { kind: 'invalid', name, diagnostics: portErrors };
    } catch (error) {
      if (error instanceof InvalidStack) return { kind: 'invalid', name, diagnostics: error.diagnostics };
      const fault = asFault(error, 'COMPOSE_FAILED');
      await recordLostOverlayFolder(this.#deps, { name, stack, snapshot }, fault);
      return { kind: 'refused', name, stack, fault, evaluated: null };
    }
    const images = await selectChangedImages(this.#deps, stack, resolved.desired, index, imageOptions);
    return { ...(await this.#compare(stack, snapshot, resolved, images, index)), name };
  }

  /**
   * Evaluates the stack against a new observation. It is resolved again only if it had secrets still to be generated.
   * The services in `recreates` get new containers even if nothing differs.
   */
  async reevaluate(
    evaluated: EvaluatedStack,
    index: ObservedIndex,
    recreates?: readonly string[],
  ): Promise<EvaluatedStack> {
    const resolved =
      evaluated.resolved.unminted.length === 0 ? evaluated.resolved : await this.#resolveAgain(evaluated);
    return this.#compareAgain({ ...evaluated, resolved, index }, recreates);
  }

  /** Generates the stack's missing secrets and evaluates it again. Only a confirmed deploy may call this. */
  async mintSecrets(evaluated: EvaluatedStack, signal: AbortSignal): Promise<EvaluatedStack> {
    const resolved = await this.#resolveAgain(evaluated, signal, { mint: true });
    return this.#compareAgain({ ...evaluated, resolved });
  }

  /**
   * Evaluates the stack again after the builds of `images` have been given their earlier input digests. The services
   * that use those images stay pinned to the images that are deployed.
   */
  async keepBuilds(evaluated: EvaluatedStack, images: readonly string[], signal: AbortSignal): Promise<EvaluatedStack> {
    const { stack } = evaluated;
    const resolved = await this.#resolveAgain(evaluated, signal);
    const index = await this.#node.observer.observeStacks([resolved.desired]);
    const deployed = Object.entries(selectStackImages(this.#deps, stack, resolved.desired, index, {}).pins);
    const kept = deployed.filter(([, { reference }]) => images.some((image) => isSameReference(image, reference)));
    const selection = { ...evaluated.images, pins: { ...evaluated.images.pins, ...Object.fromEntries(kept) } };
    return this.#compareAgain({ ...evaluated, resolved, images: selection, index });
  }

  #resolveAgain(
    { stack, snapshot, resolved }: EvaluatedStack,
    signal?: AbortSignal,
    options?: ResolveOptions,
  ): Promise<Resolved> {
    return this.#resolver.resolve(stack, snapshot, signal, { ...options, keepsValues: resolved.hasDeployedValues });
  }

  /** Compares the stack again, and carries over what was decided for its deploy, such as an allowed loss of data. */
  async #compareAgain(evaluated: EvaluatedStack, recreates?: readonly string[]): Promise<EvaluatedStack> {
    const { stack, snapshot, resolved, index, rolledBackFrom, allowedLoss, excusableOneShots } = evaluated;
    if (evaluated.images.outside) await trackOutsideImages(this.#deps, stack.name, index);
    const images = followRecordedImages(this.#deps, evaluated);
    return {
      ...(await this.#compare(stack, snapshot, resolved, images, index, recreates)),
      rolledBackFrom,
      allowedLoss,
      acceptsLoss: evaluated.acceptsLoss === true,
      readSettings: evaluated.readSettings,
      excusableOneShots,
    };
  }

  async #compare(
    stack: LoadedStack,
    snapshot: FleetSnapshot,
    resolved: Resolved,
    selection: ImageSelection,
    observation: ObservedIndex,
    recreates?: readonly string[],
  ): Promise<EvaluatedStack> {
    const unobserved = findObservationFault(observation.observed, stack);
    if (unobserved) throw unobserved;
    const index = assumeEmptyEngine(observation);
    const { store, state } = this.#deps;
    const { desired } = resolved;
    if (lacksContainersForDiff(desired, index))
      return this.#compare(
        stack,
        snapshot,
        resolved,
        selection,
        await this.#node.observer.observe([desired.project]),
        recreates,
      );
    const applied = store.applied(stack.name);
    const attempt = store.attempt(stack.name);
    const images = withOutsideImages(this.#deps, stack.name, dropRecordedUpdates(selection, applied));
    const isReverting = hasPartialDeploy(attempt, desired.digest, images.updates);
    const failedOneShots = listFailedOneShots({ applied, desired, images, isReverting }, attempt);
    const isEmptied = hasLostSharedData(
      { applied, desired, index },
      () => state.stack.storage.get(stack.name)?.uses ?? [],
    );
    const input: DiffInput = {
      images,
      desired,
      index,
      applied,
      created: state.stack.createdContainers.get(stack.name) ?? undefined,
      adopt: stack.adopt,
      attempted: attempt !== null,
      isReverting,
      failedOneShots,
      dueOneShots: isEmptied ? desired.services.map(({ name }) => name) : attempt?.dueOneShots,
      recreates,
      declaredServices: stack.declaredServices,
      stopsForOneShots: (service) => renderDeclaration(stack, snapshot).extensions[service]?.stopForOneShots,
      edited: await this.listEditedFiles({ stack, snapshot, resolved, index }),
      reloaded: listReloadMounts(desired) ? (state.stack.reloadedMounts.get(stack.name) ?? undefined) : undefined,
    };
    const comparison = this.#node.runtime(stack.runtime).compare(input);
    const rebuilding = unpinLostBuilds(images, comparison.diff, index, applied === null && !attempt?.touched);
    if (rebuilding) return this.#compare(stack, snapshot, resolved, rebuilding, index, recreates);
    const evaluated: EvaluatedStack = {
      kind: 'evaluated',
      name: stack.name,
      stack: withoutOmittedFiles(stack, desired),
      snapshot,
      resolved: pinResolved(resolved, images.pins, this.#deps.engine),
      images,
      index,
      ...comparison,
      applied,
      attempt,
      failedOneShots,
      editedFiles: input.edited,
      dependencies: listDeclaredDependencies(stack).map((name) => ({ stack: name, kind: 'declared' })),
      rolledBackFrom: null,
      // A sandboxed copy of a stack gets no backup or rehearsal before its update, because it is itself the rehearsal.
      safeguards: desired.sandbox ? undefined : findStackSafeguards(this.#deps, stack, snapshot.fleet),
    };
    return { ...evaluated, storageUpdate: await reviewRunningStack(this.#deps, evaluated) };
  }

  /** Lists the mounted files that were edited since Windlass wrote them, except those that will be rewritten anyway. */
  async listEditedFiles(subject: ResolvedStack & Pick<EvaluatedStack, 'index'>): Promise<readonly string[]> {
    const stack = subject.stack.name;
    const { desired } = subject.resolved;
    const mounted = desired.services.flatMap((service) =>
      service.mounts.filter((mount) => mount.source.startsWith('/')).flatMap(listSources),
    );
    if (mounted.length === 0 || !this.#node.runtime(subject.stack.runtime).usesProjectFolder) return [];
    const { files, settings, store, state } = this.#deps;
    const current = await files.edited({
      directory: getTreeDir(settings.stateDir, stack),
      written: store.written(stack),
      mounted,
      ownership: await loadOwnership(this.#deps, subject),
    });
    // These files are already repaired, but their containers may still see the edited version.
    const before = state.stack.editedFiles.get(stack) ?? [];
    const lost = await listLostSources(this.#deps, desired, mounted, subject.index);
    return [...new Set([...current, ...before, ...lost, ...(await findDamagedPlaintext(this.#deps, desired))])];
  }
}

/** Blocks a stack whose dependency cannot be deployed, because it would fail on a missing network or login. */
function checkDependencies(evaluated: EvaluatedStack, blocked: ReadonlySet<string>): Fault | null {
  const provider = listRequiredStacks(evaluated.dependencies).find((name) => blocked.has(name));
  if (provider === undefined || evaluated.diff.situation === 'drift') return null;
  return new Fault('DEPENDENCY_NOT_READY', `stack ${evaluated.name} depends on ${provider}, which cannot be deployed`, {
    data: { provider },
  });
}

// Runs a stack as services of the Swarm that a node manages. Swarm schedules the tasks.

import type { DiffInput } from '../../../core/diff/context.ts';
import type { ObservedIndex } from '../../../core/diff/observed-index.ts';
import { isReplacement } from '../../../core/diff/stages.ts';
import { Fault } from '../../../core/fault.ts';
import type { RequiredImages } from '../../../core/images/required-images.ts';
import { type Applied, hasSameTarget } from '../../../core/state/applied.ts';
import type { ImagePins } from '../../../core/state/image-pin.ts';
import type { Health, HealthProblem } from '../../../core/status/health.ts';
import { diffSwarmStack } from '../../../core/swarm/diff.ts';
import { assessSwarmHealth } from '../../../core/swarm/health.ts';
import { observeSwarmImages } from '../../../core/swarm/images.ts';
import { requireSwarm } from '../../../core/swarm/require-swarm.ts';
import { getMode, getReplicas } from '../../../core/swarm/spec-fields.ts';
import { findService } from '../../../core/swarm/stack-objects.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { EngineObserver } from '../../nodes/engine-observer.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { findDataNodes } from '../../storage/data-nodes.ts';
import { reportMovedData } from '../../storage/track-storage.ts';
import { collectLogTail } from '../log-tail.ts';
import type { Availability, RunContext, ScaledService, StackRuntime } from '../stack-runtime.ts';
import { applyChanges } from './apply.ts';
import { keepServicesOnNode } from './data/keep-on-node.ts';
import { returnServicesToNode } from './data/return-to-node.ts';
import { removeLeftovers, removeStack } from './remove.ts';
import { assessRollout, continuePausedUpdates } from './sent-updates.ts';
import { assessAvailability, startService } from './start-service.ts';
import { updateService } from './update-service.ts';
import { correctOwners, listOwnerCorrections } from './volume-owners.ts';
import { waitForTasks } from './wait-for-tasks.ts';

export class SwarmRuntime implements StackRuntime {
  readonly usesProjectFolder = false;
  readonly #deps: Dependencies;
  readonly #observer: EngineObserver;

  constructor(deps: Dependencies, observer: EngineObserver) {
    this.#deps = deps;
    this.#observer = observer;
  }

  compare(input: DiffInput): ReturnType<StackRuntime['compare']> {
    const { store, state, redact } = this.#deps;
    const { desired, images } = input;
    const swarm = requireSwarm(input.index.observed);
    const attempt = store.attempt(desired.stack);
    const sent = hasSameTarget(attempt, desired.digest, images?.updates ?? {}) ? attempt?.sentUpdates : undefined;
    const diff = diffSwarmStack(input, swarm, state.controller.salt.get() ?? '');
    const health = assessSwarmHealth(input, swarm, sent);
    // Redact the messages, because a task's error may quote its command, which can hold a secret.
    return {
      diff: { ...diff, changes: diff.changes.map((change) => ({ ...change, detail: redact(change.detail) })) },
      health: {
        ...health,
        problems: health.problems.map((problem) => ({ ...problem, message: redact(problem.message) })),
      },
    };
  }

  /** Windlass pulls and builds nothing for a Swarm stack, because each node pulls the images for its own tasks. */
  listRequiredImages(): RequiredImages {
    return { pull: new Map(), build: [] };
  }

  observeImages({ resolved, index }: EvaluatedStack): ImagePins {
    return observeSwarmImages(resolved.desired, requireSwarm(index.observed));
  }

  /** Swarm rolls an update out after `apply` has returned, so its delays extend only the wait for health. */
  estimateRollout({ resolved }: EvaluatedStack): ReturnType<StackRuntime['estimateRollout']> {
    const waitsMs = (resolved.desired.swarm?.services ?? []).map(({ spec }) => {
      const { Delay = 0, Monitor = 0 } = (spec['UpdateConfig'] ?? {}) as { Delay?: number; Monitor?: number };
      return (Delay + Monitor) / 1e6;
    });
    return { applyMs: 0, settleMs: Math.max(0, ...waitsMs) };
  }

  hasOwnerCorrections(stack: EvaluatedStack): boolean {
    return listOwnerCorrections(this.#deps, stack).length > 0;
  }

  async apply(stack: EvaluatedStack, ctx: RunContext): Promise<void> {
    await correctOwners(this.#deps, stack, ctx);
    return applyChanges(await this.#keepWithData(stack), stack, ctx);
  }

  /** Returns dependencies with which each changed service starts on the node of its local volumes. */
  async #keepWithData(stack: EvaluatedStack): Promise<Dependencies> {
    const nodeIds = await findDataNodes(this.#deps, stack);
    const deps = { ...this.#deps, swarm: returnServicesToNode(this.#deps) };
    return { ...deps, swarm: keepServicesOnNode(deps, (_volume, { Name }) => nodeIds.get(Name)) };
  }

  assessService(stack: EvaluatedStack, key: string): Availability {
    return assessAvailability(stack, key);
  }

  async startService(stack: EvaluatedStack, key: string, ctx: RunContext): Promise<void> {
    return startService(await this.#keepWithData(stack), stack, key, ctx);
  }

  listReplacedServices({ diff }: EvaluatedStack): readonly string[] {
    return diff.changes
      .filter((change) => isReplacement(change) || change.fields.some(({ path }) => path !== 'deploy.replicas'))
      .map(({ service }) => service);
  }

  observeHealth({ resolved }: EvaluatedStack): Promise<ObservedIndex> {
    return this.#observer.observe([resolved.desired.project]);
  }

  /** Keeps no state between health assessments, because Swarm itself keeps the history of each replica. */
  watchHealth(): (stack: EvaluatedStack) => Health {
    return (stack) => assessRollout(this.#deps, stack);
  }

  continueRollout(stack: EvaluatedStack, ctx: RunContext): Promise<boolean> {
    return continuePausedUpdates(this.#deps, stack, ctx);
  }

  async readLogTail({ taskId }: HealthProblem): Promise<readonly string[]> {
    return taskId ? collectLogTail(this.#deps, (options) => this.#deps.swarm.taskLogs(taskId, options)) : [];
  }

  async finishDeploy(stack: EvaluatedStack, ctx: RunContext): Promise<void> {
    await reportMovedData(this.#deps, stack, (line) => ctx.note(line));
    await removeLeftovers(this.#deps, stack.resolved.desired, ctx);
  }

  async *scale(
    stack: EvaluatedStack,
    replicas: ReadonlyMap<string, number>,
    signal: AbortSignal,
  ): AsyncIterable<ScaledService> {
    const swarm = returnServicesToNode(this.#deps);
    const observed = await swarm.observe(signal);
    const targets = [...replicas].map(([key, after]) => {
      const service = findService(observed, stack.resolved.desired.project, key);
      if (!service) throw new Fault('NOT_FOUND', `cannot scale service ${key}: it does not exist in the Swarm`);
      const mode = getMode(service.Spec);
      if (mode !== 'replicated') throw new Fault('USAGE', `cannot scale service ${key}: its mode is ${mode}`);
      return { key, service, after };
    });
    for (const { key, service, after } of targets) {
      const before = getReplicas(service.Spec) ?? 0;
      if (before !== after)
        await updateService(
          swarm,
          service,
          ({ Spec }) => ({ ...Spec, Mode: { Replicated: { Replicas: after } } }),
          signal,
        );
      yield { service: key, before, after };
    }
    const services = targets.map(({ service }) => service);
    await waitForTasks(this.#deps, { stack: stack.name, action: 'scale', signal }, services);
  }

  remove({ project }: Pick<Applied, 'project'>, signal: AbortSignal): Promise<void> {
    return removeStack(this.#deps, project, signal);
  }
}

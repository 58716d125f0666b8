// Runs a stack as a Compose project on one engine.

import { withReplicas } from '../../../core/compose/edit-model.ts';
import { listProjectContainers } from '../../../core/diff/containers.ts';
import type { DiffInput } from '../../../core/diff/context.ts';
import { diffStack } from '../../../core/diff/diff.ts';
import { describeEarlyStops } from '../../../core/diff/early-stops.ts';
import type { ObservedIndex } from '../../../core/diff/observed-index.ts';
import { describeRollouts } from '../../../core/diff/rollouts.ts';
import { isReplacement } from '../../../core/diff/stages.ts';
import { observeImages } from '../../../core/images/pins.ts';
import { listRequiredImages, type RequiredImages } from '../../../core/images/required-images.ts';
import type { Applied } from '../../../core/state/applied.ts';
import type { ImagePins } from '../../../core/state/image-pin.ts';
import { assessHealth, type Health, type HealthProblem } from '../../../core/status/health.ts';
import { recordDroppedLimits } from '../../../state/created-records.ts';
import type { Dependencies } from '../../dependencies.ts';
import { keepDeployedImages } from '../../images/keep-images.ts';
import { advanceTags } from '../../images/stack-images.ts';
import type { EngineObserver } from '../../nodes/engine-observer.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { readLogTail } from '../log-tail.ts';
import type { Availability, RunContext, ScaledService, StackRuntime } from '../stack-runtime.ts';
import { converge } from './converge.ts';
import { ConvergeRun } from './converge-run.ts';
import { estimateRolloutMs } from './rollout.ts';
import { SettleWatch } from './settle-watch.ts';
import { assessService, startService } from './start-service.ts';
import { stopService } from './stop-service.ts';
import { applyOwners, listOwnerCorrections } from './volume-owners.ts';

export class ComposeRuntime implements StackRuntime {
  readonly usesProjectFolder = true;
  readonly #deps: Dependencies;
  readonly #observer: EngineObserver;

  constructor(deps: Dependencies, observer: EngineObserver) {
    this.#deps = deps;
    this.#observer = observer;
  }

  compare(input: DiffInput): ReturnType<StackRuntime['compare']> {
    const { desired, index, applied } = input;
    return {
      diff: describeEarlyStops(input, describeRollouts(input, diffStack(input))),
      health: assessHealth(desired, listProjectContainers(index, desired.project), applied),
    };
  }

  listRequiredImages({ resolved, diff, images, index }: EvaluatedStack, pulled: ReadonlySet<string>): RequiredImages {
    return listRequiredImages({ desired: resolved.desired, diff, pins: images.pins }, index, pulled);
  }

  observeImages({ resolved, images, index }: EvaluatedStack): ImagePins {
    return observeImages(resolved.desired, images.pins, index);
  }

  estimateRollout(stack: EvaluatedStack, timeoutMs: number): ReturnType<StackRuntime['estimateRollout']> {
    return { applyMs: estimateRolloutMs(stack, timeoutMs, this.#deps.settings.settleMs), settleMs: 0 };
  }

  hasOwnerCorrections(stack: EvaluatedStack): boolean {
    return listOwnerCorrections(this.#deps, stack).length > 0;
  }

  async apply(stack: EvaluatedStack, ctx: RunContext): Promise<void> {
    const run = new ConvergeRun(this.#deps, this.#observer, stack, ctx);
    await applyOwners(run, listOwnerCorrections(this.#deps, stack));
    await converge(run);
    const { changes } = stack.diff;
    if (!changes.some(({ repair }) => repair === 'update')) return;
    const { desired } = stack.resolved;
    const containers = listProjectContainers(await this.observeHealth(stack), desired.project);
    recordDroppedLimits(this.#deps.state, desired, changes, containers);
  }

  assessService(stack: EvaluatedStack, service: string): Availability {
    return assessService(stack, service);
  }

  startService(stack: EvaluatedStack, service: string, ctx: RunContext): Promise<void> {
    return startService(this.#deps, this.#observer, stack, service, ctx);
  }

  listReplacedServices({ diff }: EvaluatedStack): readonly string[] {
    return [...new Set(diff.changes.filter(isReplacement).map(({ service }) => service))];
  }

  observeHealth({ index, resolved }: EvaluatedStack): Promise<ObservedIndex> {
    return this.#observer.refreshProject(index, resolved.desired.project);
  }

  watchHealth(untouched: readonly string[]): (stack: EvaluatedStack) => Health {
    const watch = new SettleWatch(this.#deps.clock, untouched);
    return (stack) => watch.assess(stack);
  }

  async readLogTail({ containerId }: HealthProblem): Promise<readonly string[]> {
    return containerId ? readLogTail(this.#deps, containerId) : [];
  }

  async finishDeploy(stack: EvaluatedStack, ctx: RunContext): Promise<void> {
    await keepDeployedImages(this.#deps, stack, ctx);
    await advanceTags({ deps: this.#deps, observer: this.#observer }, stack, ctx.signal);
  }

  async *scale(
    stack: EvaluatedStack,
    replicas: ReadonlyMap<string, number>,
    signal: AbortSignal,
  ): AsyncIterable<ScaledService> {
    const { engine } = this.#deps;
    const { project } = stack.resolved.desired;
    // Observe again, because a pre hook may have changed the replica count since the stack was evaluated.
    const index = await this.observeHealth(stack);
    const run = new ConvergeRun(this.#deps, this.#observer, stack, { signal, note: () => {} });
    for (const [service, after] of replicas) {
      signal.throwIfAborted();
      const containers = listProjectContainers(index, project)
        .filter((container) => container.service === service && !container.oneOff)
        .sort((a, b) => a.number - b.number);
      await stopService(run, containers.slice(after), 'retire');
      if (containers.length < after) {
        // A further replica must not get the host name that the first one keeps.
        const up = await run.buildUpInput([service], after > 1 ? {} : undefined);
        await engine.up({ ...up, model: withReplicas(up.model, service, after) });
      }
      yield { service, before: containers.length, after };
    }
  }

  remove({ project }: Pick<Applied, 'project'>, signal: AbortSignal): Promise<void> {
    return this.#deps.engine.down(project, signal);
  }
}

// The deploy steps that pull and build all required images before any container is changed.
import { findObservedImage, normalizeImageTag, type ObservedIndex } from '../../../core/diff/observed-index.ts';
import { Fault } from '../../../core/fault.ts';
import type { DesiredService } from '../../../core/state/desired.ts';
import { LABELS } from '../../../core/state/labels.ts';
import { planKey } from '../../../engine/cache.ts';
import type { Step, StepContext } from '../../../engine/step.ts';
import type { EvaluatedStack } from '../../reconcile/evaluated-stack.ts';
import { type DeployRun, type DeployTarget, getEvaluation } from '../deploy-run.ts';

const DEADLINE_MS = 30 * 60_000;

interface RequiredImages {
  readonly pull: readonly string[];
  readonly build: readonly DesiredService[];
}

/** `pull_policy: always` pulls once per deploy of a changed stack, not at each heal. */
function listRequiredImages(
  evaluated: EvaluatedStack,
  index: ObservedIndex,
  pulled: ReadonlySet<string>,
): RequiredImages {
  const pull = new Set<string>();
  const build: DesiredService[] = [];
  const { services } = evaluated.resolved.desired;
  for (const service of services) {
    const changes = evaluated.diff.changes.filter(
      (change) => change.service === service.name && (change.repair === 'create' || change.repair === 'recreate'),
    );
    if (changes.length === 0) continue;
    const localImage = findObservedImage(index, service.image);
    // A worker often runs the image that another service builds.
    const builder = [service, ...services].find(
      (candidate) => candidate.build && normalizeImageTag(candidate.image) === normalizeImageTag(service.image),
    );
    if (builder) {
      if (localImage?.labels[LABELS.build] !== builder.build?.digest && !build.includes(builder)) build.push(builder);
    } else if (!localImage) {
      if (service.pullPolicy === 'never')
        throw new Fault('IMAGE_MISSING', `image ${service.image} is not on the engine and its pull_policy is never`, {
          data: { image: service.image, service: service.name },
        });
      pull.add(service.image);
    } else if (service.pullPolicy === 'always' && evaluated.diff.situation !== 'drift' && !pulled.has(service.image))
      pull.add(service.image);
  }
  return { pull: [...pull], build };
}

const pulledKey = planKey<ReadonlySet<string>>('pulled images');

async function checkImages(
  run: DeployRun,
  ctx: StepContext,
  stack: string,
): Promise<{ evaluated: EvaluatedStack; needs: RequiredImages }> {
  const evaluated = await getEvaluation(run, ctx, stack);
  const index = ctx.fresh ? await run.ctx.forStack(evaluated.stack).observer.observe('known') : evaluated.index;
  return {
    evaluated,
    needs: listRequiredImages(evaluated, index, ctx.cache.get(pulledKey.at(stack)) ?? new Set()),
  };
}

const toCheckResult = (actions: readonly string[]) => ({
  satisfied: actions.length === 0,
  ...(actions.length > 0 ? { note: actions.join('\n') } : {}),
});

/**
 * Runs before the files are written, because pulls are slow and often fail, and running containers see mounted files
 * immediately.
 */
export function pullImages(run: DeployRun): Step<DeployTarget> {
  return {
    name: 'pull-images',
    title: 'pull images',
    touches: 'runtime',
    deadlineMs: DEADLINE_MS,
    applicable: () => true,
    async check(ctx, { payload }) {
      const { needs } = await checkImages(run, ctx, payload.stack);
      return toCheckResult(needs.pull.map((image) => `pull ${image}`));
    },
    async execute(ctx, { payload }) {
      const { evaluated, needs } = await checkImages(run, ctx, payload.stack);
      const { engine } = run.ctx.forStack(evaluated.stack).node;
      const release = await run.worker?.acquire(ctx.signal);
      try {
        for (const image of needs.pull) {
          ctx.note(`pull ${image}`);
          const user = evaluated.resolved.desired.services.find((service) => service.image === image);
          await engine.pull(image, ctx.signal, user?.fields['platform'], (line) => ctx.note(line));
        }
        ctx.cache.set(pulledKey.at(payload.stack), new Set(needs.pull));
      } finally {
        release?.();
      }
    },
  };
}

export function buildImages(run: DeployRun): Step<DeployTarget> {
  return {
    name: 'build-images',
    title: 'build images',
    touches: 'runtime',
    deadlineMs: DEADLINE_MS,
    applicable: () => true,
    async check(ctx, { payload }) {
      const { needs } = await checkImages(run, ctx, payload.stack);
      return toCheckResult(needs.build.map((service) => `build ${service.image}`));
    },
    async execute(ctx, { payload }) {
      const { evaluated, needs } = await checkImages(run, ctx, payload.stack);
      const { desired } = evaluated.resolved;
      const { engine } = run.ctx.forStack(evaluated.stack).node;
      const release = await run.worker?.acquire(ctx.signal);
      try {
        await engine.build({
          project: desired.project,
          projectDir: desired.projectDir,
          model: await evaluated.resolved.model(ctx.signal),
          services: needs.build.map((service) => service.name),
          signal: ctx.signal,
          note: (line) => ctx.note(line),
        });
      } finally {
        release?.();
      }
    },
  };
}

// Scales the services of a suspended stack manually. Resuming the stack restores the declared replica counts.
// Scaling deploys nothing, so it refuses a service that differs from git in any other way.

import type { Cause } from '../../core/diff/change.ts';
import { Fault } from '../../core/fault.ts';
import { formatChange } from '../../core/plan/format.ts';
import { stackNotDeployedFault } from '../../core/spec/unknown-stack.ts';
import { createHoldFault } from '../../core/start-check/stake.ts';
import type { Desired, DesiredService } from '../../core/state/desired.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { isInInventory } from '../../state/inventory.ts';
import type { OperationContext } from '../context.ts';
import { selectActiveHold } from '../guards/active-holds.ts';
import { withStackRun } from '../guards/with-stack-run.ts';
import { withHooks } from '../hooks/run-phase.ts';
import { isOneShot } from '../hooks/validate-references.ts';
import { expectReplicas } from '../reconcile/health-record.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { ScaledService } from '../runtime/stack-runtime.ts';
import { checkManualStart } from '../start-check/manual-start.ts';
import { finishInterruptedWork } from './resume-interrupted.ts';

const REPLICA_CAUSES = new Set<Cause>(['scaled-up', 'scaled-down', 'container-missing']);

/** Before changing anything, throws USAGE if a service cannot be scaled and NOT_FOUND if the stack is not deployed. */
export async function scaleStack(
  parent: OperationContext,
  evaluated: EvaluatedStack,
  replicas: ReadonlyMap<string, number>,
  signal: AbortSignal,
): Promise<readonly ScaledService[]> {
  const ctx = parent.forStack(evaluated.name);
  const { deps } = ctx;
  const { desired } = evaluated.resolved;
  // A Compose project of this name may exist without being managed by Windlass.
  if (!isInInventory(deps, evaluated.name)) throw stackNotDeployedFault(evaluated.name);
  for (const service of replicas.keys()) requireService(desired, evaluated.name, service);
  const hold = selectActiveHold(evaluated.stack, deps.store.holds(evaluated.name), deps.clock.nowMs());
  if (hold?.kind !== 'suspended')
    throw new Fault(
      'USAGE',
      `cannot scale stack ${evaluated.name}: the controller would revert the change. Commit \`replicas\` in its stack.yaml (or deploy.replicas in its Compose file), or run \`windlass suspend ${evaluated.name}\` first`,
    );
  for (const [service, count] of replicas) assertScalable(evaluated, service, count);

  const stack = evaluated.name;
  return withStackRun(deps, { operation: 'scale', stack }, { signal, outermost: true }, async (signal, run) => {
    await checkNewReplicas(ctx, evaluated, replicas);
    const revision = evaluated.snapshot.revision.commit;
    const scaled: ScaledService[] = [];
    run.start({ operation: 'scale', trigger: 'cli', revision, digest: desired.digest, hooks: [] });
    await finishInterruptedWork(ctx, stack, { signal });
    const options = { signal, attempt: run.record.startedAtMs, ended: run.addHook };
    await withHooks(ctx, { ...evaluated, runningRevision: 'this' }, 'scale', options, async () => {
      expectReplicas(deps, stack, replicas);
      for await (const service of ctx.runtimeFor(evaluated.stack).scale(evaluated, replicas, signal)) {
        scaled.push(service);
        run.update({ changes: scaled.map(formatScaled) });
      }
    });
    const { changes } = run.finish('succeeded');
    publishEvent(deps, { stack, level: 'info', reason: 'ScaledByHand', message: changes.join(', '), revision });
    return scaled;
  });
}

/** Throws the hold if a new container of one of the services would lose anything. */
async function checkNewReplicas(
  ctx: OperationContext,
  { name, stakes = [] }: EvaluatedStack,
  replicas: ReadonlyMap<string, number>,
): Promise<void> {
  const growing = [...replicas].flatMap(([service, count]) => (count > 0 ? service : []));
  await checkManualStart(ctx, name, growing);
  // New containers are made from the newest commit, which may be held.
  const hold = createHoldFault(
    name,
    stakes.filter(({ services }) => services.some((service) => growing.includes(service))),
  );
  if (hold) throw hold;
}

const formatScaled = ({ service, before, after }: ScaledService): string => `${service}: ${before} → ${after}`;

function requireService({ services }: Desired, stack: string, service: string): DesiredService {
  const spec = services.find((candidate) => candidate.name === service);
  if (spec) return spec;
  throw new Fault(
    'USAGE',
    `stack ${stack} has no service ${service}; its services are ${services.map((candidate) => candidate.name).join(', ')}`,
  );
}

function assertScalable(evaluated: EvaluatedStack, service: string, count: number): void {
  const spec = requireService(evaluated.resolved.desired, evaluated.name, service);
  if (spec.containerName !== null && count > 1)
    throw new Fault('USAGE', `cannot scale service ${service} above 1: it sets container_name`);
  if (count > 0 && isOneShot(service, evaluated.resolved.desired, evaluated.applied) === true)
    throw new Fault('USAGE', `cannot scale service ${service}: it is a one-shot service and would run again`);
  const others = evaluated.diff.changes.filter(
    (change) => change.service === service && !REPLICA_CAUSES.has(change.cause),
  );
  if (others.length > 0)
    throw new Fault('USAGE', `cannot scale service ${service}: it differs from git in more than its replica count`, {
      data: { stack: evaluated.name, differs: others.map(formatChange) },
    });
}

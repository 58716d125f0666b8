// Asks the registry for moved tags now, whatever a stack's schedule says.
import { asFault, Fault } from '../../core/fault.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { OperationContext } from '../../operations/context.ts';
import { listUndeployedFindings } from '../../operations/images/available-updates.ts';
import { listCheckEvents } from '../../operations/images/check-events.ts';
import { checkRegistry } from '../../operations/images/check-registry.ts';
import { readCurrentFleet } from '../../operations/source/current-fleet.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { Call } from '../call.ts';

export interface ImageCheckInput {
  /** By default, all stacks. */
  readonly stacks?: readonly string[];
  readonly checkImages?: boolean;
}

/**
 * With `checkImages`, asks the registry for moved tags before it calls `reconcile`. A failure of the check is thrown
 * only after `reconcile`, so that it holds back no other image or stack.
 */
export async function withImageCheck<Result>(
  ctx: OperationContext,
  { stacks = [], checkImages }: ImageCheckInput,
  call: Call,
  reconcile: () => Promise<Result>,
): Promise<Result> {
  const snapshot = checkImages ? await readCurrentFleet(ctx) : null;
  if (!snapshot) return reconcile();
  const digests = new Map<string, Promise<string>>();
  const faults: Fault[] = [];
  for (const name of stacks.length > 0 ? stacks : snapshot.fleet.stacks.keys()) {
    const stack = snapshot.fleet.stacks.get(name);
    try {
      if (!stack || !ctx.deps.store.applied(name))
        call.note(
          `${name}: no image is checked, because the stack is ${snapshot.fleet.broken.has(name) ? 'invalid' : 'not deployed from git yet'}`,
        );
      else await checkStack(ctx, stack, snapshot.revision.commit, digests, call);
    } catch (error) {
      call.stop.throwIfAborted();
      const fault = asFault(error, 'IMAGE_PULL_FAILED');
      if (faults.push(fault) > 1) call.note(`${name}: ${fault.message}`);
    }
  }
  const result = await reconcile();
  if (faults[0]) throw faults[0];
  return result;
}

async function checkStack(
  ctx: OperationContext,
  stack: LoadedStack,
  revision: string,
  digests: Map<string, Promise<string>>,
  { stop, note }: Call,
): Promise<void> {
  const { name } = stack;
  const result = await checkRegistry(ctx, stack, digests, stop, { isRequested: true });
  for (const event of listCheckEvents(stack, result)) {
    publishEvent(ctx.deps, { ...event, message: ctx.deps.redact(event.message), stack: name, revision });
    if (event.level !== 'error') note(`${name}: ${event.message}`);
  }
  if (result.failure) throw result.failure;
  const findings = listUndeployedFindings(ctx.deps, name);
  const rejected = findings.find(({ isRejected }) => isRejected);
  if (rejected)
    throw new Fault(
      'IMAGE_ROLLED_BACK',
      `stack ${name} skips the newest image of ${rejected.pin.reference}, because it was rolled back`,
      { data: { stack: name } },
    );
  if (findings.length === 0) note(`${name}: no tag has moved`);
}

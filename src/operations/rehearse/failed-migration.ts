// Finds the migration of an update that has failed on a rehearsal's copy, and what the copy's isolation has to do with it.
// Many applications migrate as they start, so a service that does not come up is examined in the same way.
import type { Fault } from '../../core/fault.ts';
import { findCommand, type HookAction } from '../../core/hook/action.ts';
import { withDependencies } from '../../core/render/only-services.ts';
import { isFixedAddress } from '../../core/render/sandbox.ts';
import { NO_WAY_OUT } from '../../core/status/missed-hosts.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { listActions, listJobEscapes } from './gaps.ts';

export interface FailedMigration {
  /** Describes what the isolation has taken from the migration, and from the services that it depends on. */
  readonly lacks: readonly string[];
  /** Describes what the isolation has taken from other services, or what cannot explain the failure. */
  readonly unrelated: readonly string[];
  /** Whether the migration's output says that it could not reach another host. */
  readonly missesNetwork: boolean;
}

export interface FailedUpdate {
  /** The update as the live stack would get it. */
  readonly planned: EvaluatedStack;
  /** The update as the copy has got it. */
  readonly copy: EvaluatedStack;
  /** The services that the update changes. */
  readonly subjects: readonly string[];
  /** The services that the copy runs without. */
  readonly leftOut: readonly string[];
}

export const describeLeftOut = (service: string): string =>
  `service ${service} is left out, because it cannot run in isolation`;

/**
 * Returns null unless the error is that of a migration: a one-shot or `pre_start` hook that the live update would run
 * too, or a command of the update's hooks that has run to its end.
 */
export async function findFailedMigration(update: FailedUpdate, fault: Fault): Promise<FailedMigration | null> {
  const action = findFailedAction(update.copy, fault);
  const oneShot = findFailedOneShot(update, fault);
  if (!action && !oneShot) return null;
  return examineFailure(update, fault, action ? (findCommand(action)?.service ?? null) : oneShot, action);
}

/** Whether the error is that of a service which has lost nothing in isolation, and does not miss the network. */
export async function failsByItself(update: FailedUpdate, fault: Fault): Promise<boolean> {
  const { service } = fault.data;
  if (typeof service !== 'string') return false;
  const { lacks, missesNetwork } = await examineFailure(update, fault, service);
  return lacks.length === 0 && !missesNetwork;
}

async function examineFailure(
  update: FailedUpdate,
  fault: Fault,
  service: string | null,
  action?: HookAction,
): Promise<FailedMigration> {
  const needed = withDependencies(await update.planned.resolved.project(), service ? [service] : []);
  const { desired } = update.copy.resolved;
  const omitted = desired.sandbox?.omittedByService ?? {};
  const missesNetwork = NO_WAY_OUT.test(String(fault.data['log'] ?? ''));
  const lacks = [
    ...needed.flatMap((name) => (update.leftOut.includes(name) ? describeLeftOut(name) : (omitted[name] ?? []))),
    ...(action ? listJobEscapes(desired, action) : []),
  ].filter((access) => missesNetwork || !isFixedAddress(access));
  const ofServices = Object.values(omitted).flat();
  return { lacks, unrelated: ofServices.filter((access) => !lacks.includes(access)), missesNetwork };
}

function findFailedOneShot({ planned, subjects }: FailedUpdate, { code, data }: Fault): string | null {
  const service = planned.resolved.desired.services.find(({ name }) => name === data['service']);
  if (!service || (code !== 'ONE_SHOT_FAILED' && !service.oneShot)) return null;
  const isDue = subjects.includes(service.name) || planned.diff.changes.some((one) => one.service === service.name);
  return isDue ? service.name : null;
}

function findFailedAction(copy: EvaluatedStack, { code, data }: Fault): HookAction | undefined {
  const { phase, action, exitCode } = data;
  if (code !== 'HOOK_FAILED' || exitCode === undefined) return undefined;
  if (phase !== 'pre_update' && phase !== 'post_update') return undefined;
  return listActions(copy, phase).find(({ id }) => id === action);
}

// Lets a rollback go on when a one-shot of the old version fails. The one-shots run again, because they may copy
// assets. But an old migration tool usually refuses a newer schema, and that must not keep the old version down. The
// same holds for the restore of an archive that was made after a failed release. Any deploy gets past a one-shot
// that the other services wait for only with `required: false`, as Compose does.

import { isOptionalOneShot } from '../../core/compose/optional-dependencies.ts';
import { findFailedOneShotName, listPreStartNames } from '../../core/diff/compose-hooks.ts';
import { listProjectContainers, RUNNING } from '../../core/diff/containers.ts';
import { Fault } from '../../core/fault.ts';
import type { HealthProblem } from '../../core/status/health.ts';
import type { StepContext } from '../../engine/step.ts';
import { attempts } from '../../state/attempts.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { bringsNewValues } from '../hooks/due-phases.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { stopService } from '../runtime/compose/stop-service.ts';
import { findDeployedVersion } from './version-history.ts';

/** Lists the one-shots that have completed in an earlier deploy of the evaluated version. */
function listProvenOneShots(deps: Dependencies, { name, snapshot, resolved }: EvaluatedStack): readonly string[] {
  const { digest, services } = resolved.desired;
  const version = findDeployedVersion(deps, name, { revision: snapshot.revision.commit, digest });
  if (!version) return [];
  const oneShots = services.filter((service) => service.oneShot ?? version.completed?.includes(service.name));
  return [...oneShots.map(({ name }) => name), ...listPreStartNames(resolved.desired)];
}

/** Whether the running deploy goes on if this service fails. */
export const mayFail = (deps: Dependencies, evaluated: EvaluatedStack, service: string): boolean =>
  evaluated.excusableOneShots?.includes(service) ??
  (evaluated.rolledBackFrom !== null &&
    (deps.store.attempt(evaluated.name)?.operation === 'rollback' || bringsNewValues(evaluated)) &&
    listProvenOneShots(deps, evaluated).includes(service));

/** Says why the deploy goes on although the service has failed, or returns null if it must not. */
async function findExcuse(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  service: string,
  signal: AbortSignal,
): Promise<string | null> {
  const { resolved, rolledBackFrom } = evaluated;
  if (mayFail(deps, evaluated, service))
    return rolledBackFrom
      ? 'the rollback goes on, because this one-shot has completed for that version before'
      : 'the restore goes on, because the data may be newer than this one-shot';
  const { swarm, services } = resolved.desired;
  if (swarm || !services.some(({ name, oneShot }) => name === service && oneShot)) return null;
  const isOptional = isOptionalOneShot(await resolved.project(signal), service);
  return isOptional ? 'the deploy goes on, because no service requires this one-shot' : null;
}

/**
 * Records and reports the failed one-shots that the deploy may ignore. Returns whether there were any, in which case
 * the caller must check the stack's health again.
 */
export async function excuseFailedOneShots(
  parent: OperationContext,
  evaluated: EvaluatedStack,
  problems: readonly Pick<HealthProblem, 'service' | 'code' | 'message'>[],
  step: Pick<StepContext, 'note' | 'signal'>,
): Promise<boolean> {
  const { deps, observer } = parent.forStack(evaluated.stack);
  const { name: stack, snapshot, resolved } = evaluated;
  let hasExcused = false;
  for (const { service, code, message } of problems) {
    const attempt = deps.store.attempt(stack);
    const hasFailed = code === 'ONE_SHOT_FAILED' || code === 'SERVICE_CRASHED';
    if (!attempt || !hasFailed || attempt.failedOneShots?.includes(service)) continue;
    const excuse = await findExcuse(deps, evaluated, service, step.signal);
    if (excuse === null) continue;
    // A restart policy would otherwise repeat the one-shot for ever.
    const index = await observer.observeStacks([resolved.desired]);
    const running = listProjectContainers(index, resolved.desired.project).filter(
      (container) => container.service === service && RUNNING.has(container.state),
    );
    await stopService({ deps, signal: step.signal }, running, 'halt');
    attempts(deps.store, stack).excuseOneShot(service);
    const warning = `${deps.redact(message)}; ${excuse}`;
    const revision = snapshot.revision.commit;
    step.note(`warning: ${warning}`);
    publishEvent(deps, { stack, level: 'warning', reason: 'OneShotFailed', message: warning, revision });
    hasExcused = true;
  }
  return hasExcused;
}

/**
 * Adds the `windlass rollback` command to the fault if a one-shot has failed after a revert in git. Such a revert is a
 * deploy like any other, so its one-shots must succeed, and only a rollback gets past them.
 */
export function withRollbackHint(deps: Dependencies, evaluated: EvaluatedStack | undefined, fault: Fault): Fault {
  if (findFailedOneShotName(fault) === null || !evaluated || evaluated.rolledBackFrom) return fault;
  const { name, resolved, images } = evaluated;
  const operation = deps.store.attempt(name)?.operation;
  const isRevert = operation === 'rollback' || (operation === 'update' && Object.keys(images.updates).length === 0);
  const version = isRevert && findDeployedVersion(deps, name, { revision: '', digest: resolved.desired.digest });
  if (!version) return fault;
  const command = `windlass rollback ${name} --to ${version.revision.slice(0, 12)}`;
  const message = `${fault.message.trimEnd()}; this version has run before, so \`${command}\` gets past its one-shot`;
  return new Fault(fault.code, message, { data: fault.data, cause: fault });
}

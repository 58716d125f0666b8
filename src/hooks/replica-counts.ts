// Scales services for a hook run, tracking their original counts and any external changes.
import { Fault } from '../core/fault.ts';
import type { ScaleTarget } from '../core/hook/actions/scale.ts';
import { type CapturedReplicas, type ChangedCount, describeChangedCount } from '../core/hook/run-state.ts';
import { retryDuringOutage } from './engine-outage.ts';
import { getOwn, resolveRef } from './resolve-ref.ts';
import type { HookSession } from './session.ts';

const MAX_REPLICAS = 10_000;
const PREVIOUS = 'ref+hook://previous';

export async function scaleService(
  session: HookSession,
  service: string,
  target: ScaleTarget,
  signal: AbortSignal,
): Promise<void> {
  const { ports } = session.deps;
  const found = await retryDuringOutage(session, signal, () => ports.replicas(service, signal));
  if (!getOwn(session.state.captured, service)) {
    setCaptured(session, service, { count: found, aim: found, ours: [found, found], isReleased: false });
    session.save();
  }
  const text = await resolveRef(session, String(target), service);
  const count = /^[0-9]{1,6}$/.test(text) ? Number(text) : Number.NaN;
  if (!(count <= MAX_REPLICAS)) {
    const reason = text === '' ? `${target} has no value` : `${JSON.stringify(text)} is not a valid replica count`;
    throw new Fault('HOOK_FAILED', `cannot scale ${service}: ${reason}`, { data: { service } });
  }
  // Starting a completed one-shot would repeat its work, so that is allowed only if this hook run stopped the service.
  const wasAlreadyStopped = found === 0 && getCaptured(session, service).count === 0;
  if (
    count > 0 &&
    wasAlreadyStopped &&
    (await retryDuringOutage(session, signal, () => ports.hasFinished(service, signal)))
  )
    throw new Fault(
      'HOOK_FAILED',
      `cannot scale ${service} to ${count}: it is a completed one-shot service and would run again`,
      {
        data: { service },
      },
    );
  await setCount(session, service, count, found, target === PREVIOUS, signal);
}

/**
 * Scales the service from `found` to `count` replicas. `isRevert` means that the action's target is
 * `ref+hook://previous`, which never overwrites a count that was changed outside the hook.
 */
async function setCount(
  session: HookSession,
  service: string,
  count: number,
  found: number,
  isRevert: boolean,
  signal: AbortSignal,
): Promise<void> {
  const { ports } = session.deps;
  const before = getCaptured(session, service);
  if (isRevert && before.isReleased) return;
  // An external change that was kept earlier is reported again if the sequence now overwrites it.
  const isExternalChange = before.isReleased ? found !== count : !isWithin(found, before.ours);
  if (isExternalChange) reportExternalChange(session, service, found, !isRevert && found !== count);
  if (isExternalChange && isRevert && found !== count) {
    setCaptured(session, service, { ...before, isReleased: true });
    return;
  }
  const kept =
    before.kept ??
    (count > found ? await retryDuringOutage(session, signal, () => ports.numbers(service, signal)) : null);
  setCaptured(session, service, {
    ...before,
    ...(kept === null ? {} : { kept }),
    isReleased: false,
    ours: [Math.min(found, count), Math.max(found, count)],
  });
  session.save();
  await retryDuringOutage(session, signal, () => ports.scale(service, count, signal));
  setCaptured(session, service, { ...getCaptured(session, service), aim: count, ours: [count, count] });
}

function getCaptured(session: HookSession, service: string): CapturedReplicas {
  const captured = getOwn(session.state.captured, service);
  if (!captured) throw new Error(`the original replica count of ${service} was not recorded`);
  return captured;
}

export function setCaptured(session: HookSession, service: string, captured: CapturedReplicas): void {
  session.update({ captured: { ...session.state.captured, [service]: captured } });
}

/** Records and logs an external change to a replica count, whether or not the run overwrites it. */
export function reportExternalChange(
  session: HookSession,
  service: string,
  found: number,
  isOverwritten: boolean,
): void {
  const { count, ours } = getCaptured(session, service);
  const changed: ChangedCount = { service, captured: count, expected: ours[1], found, isOverwritten };
  session.update({ changed: [...session.state.changed, changed] });
  session.note(describeChangedCount(changed));
}

export function isWithin(count: number, [low, high]: readonly [number, number]): boolean {
  return count >= low && count <= high;
}

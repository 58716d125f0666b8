// Tries an update with a new password again once the live stack logs a refused login. That shows that the password has
// been set in the database, which may happen only after the gate has held the update.
import { REFUSED_LOGIN } from '../../core/diff/password-changes.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { hasElapsed } from '../../core/status/stored-times.ts';
import { findLiveStack } from '../../operations/ask/first-answers.ts';
import { readLoggedErrors } from '../../operations/ask/service-log.ts';
import { resetOneShotAttempts } from '../../operations/reconcile/reset-one-shot-attempts.ts';
import { listRehearsals } from '../../state/rehearsal-results.ts';
import type { NodeScope } from '../scope.ts';
import type { DueWork } from './due-loop.ts';

const REPEAT_MS = 15_000;
/** Each try takes a backup, which may stop services, and a mistyped password never works. */
const MAX_RETRIES = 2;

export function schedulePasswordChecks(scope: NodeScope, isAvailable: (stack: string) => boolean): DueWork {
  const { deps, ctx, queue, revision, stop, owns } = scope;
  const lastLooks = new Map<string, { digest: string; atMs: number; refusals: string; retries: number }>();
  const isDue = ({ name }: LoadedStack): boolean =>
    owns(name) &&
    deps.store.attempt(name)?.lastFault?.code === 'REHEARSAL_FAILED' &&
    hasElapsed(lastLooks.get(name)?.atMs ?? 0, REPEAT_MS, deps.clock.nowMs()) &&
    listRehearsals(deps, name).find(({ isFinal }) => isFinal)?.awaitsPassword === true;
  const look = async (stack: LoadedStack): Promise<void> => {
    const { name } = stack;
    const digest = deps.store.attempt(name)?.digest ?? '';
    const last = lastLooks.get(name);
    const seen = { digest, refusals: '', retries: 0, ...(last?.digest === digest && last), atMs: deps.clock.nowMs() };
    lastLooks.set(name, seen);
    const live = findLiveStack(ctx, name);
    if (!live || seen.retries === MAX_RETRIES) return;
    const { services } = deps.store.applied(name)!.desired;
    const refusals = (await readLoggedErrors(live, stack, services, stop, REFUSED_LOGIN)).join('\n');
    if (seen.refusals.includes(refusals)) return;
    lastLooks.set(name, { ...seen, refusals, retries: seen.retries + 1 });
    resetOneShotAttempts(deps, name);
    queue.add(name, 'retry');
  };
  return {
    listMs: REPEAT_MS,
    listDue: async () =>
      [...(revision.snapshot?.fleet.stacks.values() ?? [])].filter(isDue).map((stack) => ({
        id: `looking for refused logins of ${stack.name}`,
        lane: `logins of ${stack.name}`,
        mayStart: () => isDue(stack) && isAvailable(stack.name) && !queue.isBusy(stack.name),
        run: () => look(stack),
      })),
  };
}

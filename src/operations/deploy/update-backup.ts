// Decides what becomes of an update whose backup lacks data or fails. The update is held, unless it is the repair.

import { Fault, type FaultCode, getErrorMessage } from '../../core/fault.ts';
import { createHoldFault, type Stake } from '../../core/start-check/stake.ts';
import type { DesiredService } from '../../core/state/desired.ts';
import { isOutOfReach, isPassingFailure } from '../../core/status/circumstance.ts';
import { formatAge } from '../../core/status/format-condition.ts';
import { attempts } from '../../state/attempts.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { isLeaseLost } from '../../state/lease-scope.ts';
import { dropAccepted, isSameChange } from '../accepted-stakes.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { isCancelledBy } from '../guards/with-activity.ts';
import { areSafeguardsDue } from '../hooks/due-phases.ts';
import type { TakeBackup } from '../hooks/hook-dependencies.ts';
import { computeHooksDigest } from '../hooks/hooks-digest.ts';
import { hasImageUpdates } from '../images/stack-images.ts';
import { isFixOfOutage } from '../reconcile/outages.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { InvalidStack, ignoreUnresolved } from '../resolve/invalid-stack.ts';

type Note = (line: string) => void;

/** The deployed version can no longer be loaded. An update that can be is the repair of that. */
const UNRESOLVED: readonly FaultCode[] = [
  'COMPOSE_INVALID',
  'GIT_OBJECT_MISSING',
  'HOST_ACCESS_REFUSED',
  'HOST_FILE_REFUSED',
  'HOST_FILE_UNREADABLE',
  'NOT_FOUND',
  'OVERLAY_UNAVAILABLE',
  'SECRET_MISSING',
];

/** Such a failure may pass, but it lasts if the data is on a share that is gone for good. */
const UNREADABLE = /^(?:PAYLOAD_|DISK_TIMEOUT$|ENGINE_REFUSED$)/;

/** No update repairs the trouble of a store or of the controller. */
const NOT_OF_THE_STACK = /^(?:(?:ARCHIVE|REPOSITORY|RESTIC|SIGNING|STATE|VAULT)_|CANCELLED$|USAGE$)/;

/**
 * Whether the stack is down, or runs a mix of versions that only a deploy ends. An update that was held before the outage
 * was not made to end it, and any crash would otherwise release that update.
 */
export function isFix(deps: Dependencies, update: EvaluatedStack): boolean {
  const hold = deps.state.stack.startHolds.get(update.name);
  if (hold?.code === 'BACKUP_INCOMPLETE' && isSameChange(hold, update)) return false;
  return isFixOfOutage(deps, update) || update.attempt?.touched === true;
}

/** Throws the hold for those of the `stakes` that no operator has accepted. */
export function assertAccepted(deps: Dependencies, update: EvaluatedStack, stakes: readonly Stake[]): void {
  const hold = createHoldFault(update.name, dropAccepted(deps, update, stakes));
  if (hold) throw hold;
}

/** Runs `take`, which backs up the stack and returns the archive's ID. Throws if the update must not go on. */
export async function guardUpdateBackup(
  ctx: OperationContext,
  update: EvaluatedStack,
  take: TakeBackup,
  { signal, note }: { readonly signal: AbortSignal; readonly note: Note },
): Promise<void> {
  const { deps } = ctx;
  const { name } = update;
  const archive = await take().catch(async (error: unknown) => {
    if (signal.aborted || !mayRepair(deps, update, error)) throw error;
    const obstacle = getErrorMessage(error);
    // A release may migrate data that has only been moved, and the repair does not need that release.
    if (!isFix(deps, update) && bringsRelease(update)) assertAccepted(deps, update, [toRepairStake(name, obstacle)]);
    const rest = mayBeMissing(error) ? await takeRest(take, signal) : undefined;
    if (rest === undefined) warnOfSkippedBackup(deps, update, name, obstacle, note);
    else warn(deps, update, `updating with a backup of only a part of ${name}: ${obstacle}`, note);
    return rest;
  });
  if (archive === undefined || !areSafeguardsDue(update, deps.store.attempt(name))) return;
  const stakes = (await ctx.findUnarchivedData?.(update, { archive }, signal)) ?? [];
  if (stakes.length === 0) return;
  try {
    if (!isFix(deps, update)) assertAccepted(deps, update, stakes);
  } catch (error) {
    // The next attempt must take a backup that has the data.
    if (deps.store.attempt(name)?.backup === archive) attempts(deps.store, name).dropBackup();
    throw error;
  }
  warn(deps, update, `updating although ${stakes.map(({ message }) => message).join('; ')}`, note);
}

/** A lost mount also keeps the deployed version from loading. */
const mayBeMissing = (error: unknown): boolean =>
  isUnresolved(error) || (error instanceof Fault && error.code === 'PAYLOAD_MISSING');

const isUnresolved = (error: unknown): boolean =>
  error instanceof InvalidStack ||
  (error instanceof Fault && (error.cause instanceof InvalidStack || UNRESOLVED.includes(error.code)));

/** Backs up the data that is still in its place. */
const takeRest = (take: TakeBackup, signal: AbortSignal): Promise<string | undefined> =>
  take(true).catch((error: unknown) => {
    if (signal.aborted || isLeaseLost(error) || isCancelledBy(error, 'operator') || isCancelledBy(error, 'remedy'))
      throw error;
    return ignoreUnresolved(error) ?? undefined;
  });

/** Whether the update may be what repairs the cause of its backup's `error`. */
export function mayRepair(deps: Dependencies, update: EvaluatedStack, error: unknown): boolean {
  if (isUnresolved(error)) return true;
  if (!(error instanceof Fault) || isLeaseLost(error)) return false;
  const { code } = error;
  if (error.data['isOfDeployedFiles'] === true) return true;
  if (NOT_OF_THE_STACK.test(code)) return false;
  // A Swarm can do without the node that holds the data.
  const isNodeDown = code === 'ENGINE_UNREACHABLE' && update.resolved.desired.swarm !== undefined;
  if (isFix(deps, update)) return isNodeDown || UNREADABLE.test(code) || !isPassingFailure(error);
  if (code === 'DATA_DELETED' && update.stack.onDataLeft === 'allow') return true;
  return (code === 'PAYLOAD_MISSING' || code === 'DATA_DELETED' || isOutOfReach(code)) && relocatesData(update);
}

const relocatesData = ({ diff }: EvaluatedStack): boolean =>
  diff.changes.some(
    ({ cause, fields }) =>
      cause === 'service-removed' || fields.some(({ path }) => /volumes|mounts|placement/i.test(path)),
  );

/** Whether the update changes what its services or hooks run, and not only where they find their data. */
function bringsRelease({ stack, applied, resolved, images, diff }: EvaluatedStack): boolean {
  const hasNewHooks = (applied?.hooks ?? computeHooksDigest(stack)) !== computeHooksDigest(stack);
  const hasNewCommand = diff.changes.some(({ fields }) =>
    fields.some(({ path }) => /^(?:command|entrypoint|environment)\b/.test(path)),
  );
  const isNew = ({ name, image, build, mounts }: DesiredService): boolean => {
    const before = applied?.desired.services.find((service) => service.name === name);
    if (before?.image !== image || before.build?.digest !== build?.digest) return true;
    return mounts.some(({ source, digest }) =>
      before.mounts.some((old) => old.source === source && old.digest !== digest),
    );
  };
  return hasImageUpdates(images) || hasNewHooks || hasNewCommand || resolved.desired.services.some(isNew);
}

const toRepairStake = (stack: string, obstacle: string): Stake => ({
  code: 'BACKUP_INCOMPLETE',
  services: [],
  message: `the update brings a new image, command, variable, hook or file, and ${stack} cannot be backed up before it: ${obstacle}`,
  cure: 'commit the repair on its own first, and the other changes afterwards',
  acceptedBy: 'accept-loss',
});

/** `owner` is the updated stack, or the stack of a database that it uses. */
export function warnOfSkippedBackup(
  deps: Dependencies,
  update: EvaluatedStack,
  owner: string,
  obstacle: string,
  note: Note,
): void {
  const last = deps.state.stack.lastBackups.get(owner);
  const age = last
    ? `its last archive is ${formatAge(deps.clock.nowMs() - last.atMs)} old`
    : 'no archive of it is known';
  const subject = owner === update.name ? owner : `the database in ${owner}`;
  warn(deps, update, `updating without a new backup of ${subject}: ${obstacle}; ${age}`, note);
}

function warn(deps: Dependencies, { name: stack, snapshot }: EvaluatedStack, text: string, note: Note): void {
  const message = deps.redact(text);
  note(`warning: ${message}`);
  publishEvent(deps, { stack, level: 'warning', reason: 'BackupSkipped', message, revision: snapshot.revision.commit });
}

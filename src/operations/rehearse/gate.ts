// Gives a deploy the result of its update's rehearsal. It takes the backups that are missing for it, and reuses an earlier
// result where that still holds.

import type { Manifest } from '../../core/archive/manifest.ts';
import { getOrderMs } from '../../core/archive/order.ts';
import { holdsData } from '../../core/archive/partial.ts';
import { isChoosable } from '../../core/archive/wholeness.ts';
import { changesPassword, logsRefusedLogin } from '../../core/diff/password-changes.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import { isCircumstance, isEngineSlip, isOutOfReach, isPassingFailure } from '../../core/status/circumstance.ts';
import { isOutageCode } from '../../core/status/fault-reason.ts';
import { hasUpdateFailed, type Rehearsal } from '../../core/status/rehearsal.ts';
import { isInFuture } from '../../core/status/stored-times.ts';
import { listDumpProblems } from '../../state/dump-proofs.ts';
import { getRestoreOrderMs } from '../../state/last-restore.ts';
import { isLeaseLost } from '../../state/lease-scope.ts';
import { listRehearsals, storeRehearsal } from '../../state/rehearsal-results.ts';
import { readArchive, requireArchiveTools } from '../archive/read-archive.ts';
import type { OperationContext, RehearseUpdate } from '../context.ts';
import { runUnlessLocked } from '../databases/client-locks.ts';
import { isDownOrHalfDeployed } from '../deploy/database-backups.ts';
import { mayRepair } from '../deploy/update-backup.ts';
import { findNeighbours, type Neighbour } from '../links/neighbours.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { backUpForCopy } from '../restore/drill/back-up-for-copy.ts';
import { listMembers, type Member } from '../restore/drill/copies.ts';
import { bringsNewPassword } from './deployed-version.ts';
import { compareData } from './missing-data.ts';
import { chooseOwnArchive, type RehearsalSubject } from './plan-update.ts';
import { rehearse } from './rehearse.ts';
import { computeRehearsalKey } from './stored-results.ts';

/** One update on its way through the gate. */
interface Gate {
  readonly ctx: OperationContext;
  readonly update: EvaluatedStack;
  readonly options: Parameters<RehearseUpdate>[1];
  readonly neighbours: readonly Neighbour[];
  /** The stacks whose data the rehearsal needs. */
  readonly needed: readonly string[];
  /** An archive from after this time is not replaced, or each retry would stop the services for another backup. */
  readonly currentSinceMs: number;
}

/** A backup that the gate has tried to take. */
interface Backup {
  readonly stack: string;
  readonly fault: Fault | null;
}

export const createRehearseAction =
  (parent: OperationContext): RehearseUpdate =>
  async (update, options) => {
    const ctx = parent.forStack(update.name);
    const neighbours = await findNeighbours(ctx, update.name, options.signal, update);
    // After a failure, the operator may have set the password in the database before asking for this try.
    const failure = listRehearsals(ctx.deps, update.name).find(({ isFinal }) => isFinal);
    const currentSinceMs = Math.max(ctx.deps.store.attempt(update.name)?.startedAtMs ?? 0, failure?.result.atMs ?? 0);
    return passGate({ ctx, update, options, neighbours, needed: listNeededStacks(update, neighbours), currentSinceMs });
  };

async function passGate(gate: Gate): Promise<Rehearsal> {
  const backups = [...(await takeBackups(gate, await listUnusableArchives(gate)))];
  const members = await chooseArchives(gate);

  const earlier = members && (await findReusableResult(gate, members, backups));
  if (earlier) return earlier;
  if (changesPassword(gate.update.applied?.desired, gate.update.resolved.desired))
    backups.push(...(await takeBackups(gate, listOldArchives(gate, members, backups))));
  const first = await runRehearsal(gate, backups);
  if (haveFailed(backups)) return judge(gate, first, backups);

  const suspects = listSuspectArchives(gate, first, listOldArchives(gate, members, backups));
  backups.push(...(await takeBackups(gate, suspects)));
  const mayDiffer = suspects.length > 0 || isEngineSlip(first);
  return judge(gate, mayDiffer && !haveFailed(backups) ? await runRehearsal(gate, backups) : first, backups);
}

/** Lists the stacks that need a backup before the rehearsal. */
async function listUnusableArchives(gate: Gate): Promise<readonly string[]> {
  const stacks: string[] = [];
  // An error in reading the archives is ignored here, because the rehearsal itself reports it.
  for (const stack of gate.needed.filter((name) => name !== gate.update.name || gate.options.archive === undefined))
    if (hasFailedDump(gate, stack) || (await lacksUsableArchive(gate, stack).catch(ignoreFault))) stacks.push(stack);
  return stacks;
}

async function takeBackups(
  { ctx, update, neighbours, options }: Gate,
  stacks: readonly string[],
): Promise<readonly Backup[]> {
  const { signal, note, turn } = options;
  const backups: Backup[] = [];
  for (const stack of stacks) {
    note(`backing up ${stack}, because the rehearsal needs a current archive`);
    const isEarlier = neighbours.find((other) => other.stack === stack)?.isDeclared ?? true;
    await turn.take();
    try {
      const watch = { update, provider: stack, isFix: isDownOrHalfDeployed(ctx.deps, update), signal };
      const outcome = await runUnlessLocked(ctx, watch, (signal) =>
        backUpForCopy(ctx, stack, 'rehearsal', isEarlier, signal, stack !== update.name),
      );
      if ('obstacle' in outcome) note(`warning: going on without a new backup of ${stack}: ${outcome.obstacle}`);
      else backups.push({ stack, fault: null });
    } catch (error) {
      if (!(error instanceof Fault) || signal.aborted || error.code === 'CANCELLED' || isLeaseLost(error)) throw error;
      // The rehearsal must not wait for a backup that only this update can bring back.
      if (stack === update.name && mayRepair(ctx.deps, update, error))
        note(`warning: going on without a new backup of ${stack}: ${error.message}`);
      else backups.push({ stack, fault: error });
    }
  }
  return backups;
}

/** Returns the archive of each stack to copy, with the updated stack last, or null if one cannot be read. */
function chooseArchives({ ctx, update, neighbours, options }: Gate): Promise<readonly Member[] | null> {
  const { name, stack } = update;
  const choose = chooseOwnArchive(name, options.archive);
  return listMembers(ctx.deps, name, () => {}, stack.integrate, neighbours, undefined, choose).catch(ignoreFault);
}

async function findReusableResult(
  gate: Gate,
  members: readonly Member[],
  backups: readonly Backup[],
): Promise<Rehearsal | null> {
  const { ctx, update, options } = gate;
  const key = computeRehearsalKey(update, members, await ctx.observer.observe('known'));
  const { result: earlier, isFinal } = listRehearsals(ctx.deps, update.name).find((one) => one.key === key) ?? {};
  if (!earlier || isInterrupted(earlier)) return null;
  if (earlier.outcome === 'passed') {
    // A pass holds only if the stack has not since gained data that no backup covers.
    if (haveFailed(backups)) return null;
    if ((await compareData(ctx, members.at(-1)!, options.signal, update)).missing.length > 0) return null;
  } else if (!options.reusesFailure || (!isFinal && bringsNewPassword(ctx.deps, update))) return null;
  options.note(`reusing the rehearsal of ${earlier.revision.slice(0, 7)}, which had the same images and archive`);
  return earlier;
}

function runRehearsal(gate: Gate, backups: readonly Backup[]): Promise<Rehearsal> {
  const { ctx, update } = gate;
  const { signal, note, timeoutMs, turn, isUrgent } = gate.options;
  const archive = isRenewed(backups, update.name) ? undefined : gate.options.archive;
  const hasNewArchive = archive !== undefined || isRenewed(backups, update.name);
  const subject: RehearsalSubject = {
    stack: update.name,
    revision: update.snapshot.revision.commit,
    plan: async () => update,
    isFresh: (stack, manifest) =>
      (stack === update.name ? hasNewArchive : isRenewed(backups, stack)) || isFromThisDeploy(gate, manifest),
    archive,
    hasNewArchive,
  };
  const options = { signal, note, timeoutMs, trigger: 'deploy', turn: isUrgent ? 'first' : 'wait' } as const;
  return turn.leave(() => rehearse(ctx, subject, options));
}

/** Lists the needed stacks whose archive is from before this try. */
const listOldArchives = (
  gate: Gate,
  members: readonly Member[] | null,
  backups: readonly Backup[],
): readonly string[] =>
  gate.needed.filter(
    (name) =>
      !backups.some(({ stack }) => stack === name) &&
      members?.some(({ stack, manifest }) => stack === name && manifest.madeAtMs <= gate.currentSinceMs),
  );

/** Lists the stacks for which a new archive might change the result. */
function listSuspectArchives(gate: Gate, result: Rehearsal, old: readonly string[]): readonly string[] {
  if (isInterrupted(result)) return [];
  if (blamesArchive(result)) {
    const withFailedDump = gate.needed.filter((stack) => hasFailedDump(gate, stack));
    return withFailedDump.length > 0 ? withFailedDump : old.filter((stack) => stack === gate.update.name);
  }
  return hasUpdateFailed(result) && logsRefusedLogin(result.log) ? old : [];
}

/** Returns the gate's verdict. Throws REHEARSAL_INCONCLUSIVE with a `cause` if a temporary failure prevented one. */
function judge(gate: Gate, result: Rehearsal, backups: readonly Backup[]): Rehearsal {
  const { stack } = result;
  const problems = backups.flatMap(({ stack, fault }) =>
    fault ? gate.ctx.deps.redact(`the backup of ${stack} failed: ${fault.message}`) : [],
  );
  const message = [...problems, result.message].join('; ');
  const cause = findPassingCause(result, backups);
  if (cause) {
    const code = isOutageCode(cause) || cause === 'ARCHIVE_NO_SPACE' ? cause : 'REHEARSAL_INCONCLUSIVE';
    throw new Fault(code, `the update cannot be rehearsed for now: ${message}`, { data: { stack, cause } });
  }
  rememberVerdict(gate, result, backups);
  return result.outcome === 'inconclusive' ? { ...result, message } : result;
}

function findPassingCause(result: Rehearsal, backups: readonly Backup[]): Fault['code'] | undefined {
  if (result.outcome === 'passed') return undefined;
  if (isInterrupted(result)) return result.code as Fault['code'];
  return backups.find(({ fault }) => fault?.retry === 'retry' && !isOutOfReach(fault.code))?.fault?.code;
}

/** The image of an old version may be gone for good, but the live update would pull its own once the registry is back. */
const isInterrupted = (result: Rehearsal): boolean =>
  isPassingFailure(result) || (result.code === 'IMAGE_PULL_FAILED' && !blamesArchive(result));

function rememberVerdict({ ctx: { deps }, update }: Gate, result: Rehearsal, backups: readonly Backup[]): void {
  const { stack, revision } = result;
  const { passwordChanges } = deps.state.stack;
  const awaitsPassword = bringsNewPassword(deps, update) || (hasUpdateFailed(result) && logsRefusedLogin(result.log));
  if (hasUpdateFailed(result)) {
    const stored = listRehearsals(deps, stack).find((one) => one.result.revision === revision);
    if (stored) storeRehearsal(deps, { ...stored, isFinal: true, awaitsPassword });
  } else if (awaitsPassword) passwordChanges.put(stack, deps.clock.nowMs());
  else if (!haveFailed(backups)) passwordChanges.delete(stack);
}

/**
 * The archive from just before a new password's deploy has the old password beside data that wants the new one. The
 * deployed version would fail on its copy, and so excuse a bad update.
 */
function hasOldPassword({ deps }: OperationContext, { stack, madeAtMs }: Manifest): boolean {
  const changedAtMs = deps.state.stack.passwordChanges.get(stack);
  return changedAtMs !== null && Math.max(changedAtMs, madeAtMs) <= (deps.store.applied(stack)?.atMs ?? 0);
}

const haveFailed = (backups: readonly Backup[]): boolean => backups.some(({ fault }) => fault !== null);

const isRenewed = (backups: readonly Backup[], name: string): boolean =>
  backups.some(({ stack, fault }) => stack === name && fault === null);

/** Such an archive counts as current even with an empty folder, which a service may empty whenever it stops. */
const isFromThisDeploy = ({ ctx: { deps }, update }: Gate, { madeAtMs }: Manifest): boolean =>
  madeAtMs > (deps.store.attempt(update.name)?.startedAtMs ?? Infinity) && !isInFuture(madeAtMs, deps.clock.nowMs());

/** The backup after a failed replay takes the server's files, so it helps however new the archive is. */
const hasFailedDump = ({ ctx }: Gate, stack: string): boolean =>
  listDumpProblems(ctx.deps.state, stack).some(({ kind }) => kind === 'failed');

/** The stacks whose data a rehearsal needs, with the updated one last. */
export function listNeededStacks(
  { name, snapshot }: EvaluatedStack,
  neighbours: readonly Neighbour[],
): readonly string[] {
  const names = new Set([name, ...neighbours.flatMap(({ stack, use }) => (use === 'needed' ? stack : []))]);
  for (const stack of names)
    for (const provider of Object.values(snapshot.fleet.stacks.get(stack)?.integrate ?? {})) names.add(provider);
  return [...names].reverse();
}

async function lacksUsableArchive(gate: Gate, stack: string): Promise<boolean> {
  const { ctx, options } = gate;
  const { archives } = requireArchiveTools(ctx.deps);
  const newest = (await archives.store.list()).find(
    (entry) => entry.kind === 'archive' && entry.stack === stack && isChoosable(entry),
  );
  const archive = newest && (await readArchive(archives, newest.id).catch(ignoreFault));
  if (!archive) return true;
  const { id, manifest } = archive;
  const isReplaced = ctx.deps.state.request.restores
    .list()
    .filter((restore) => getRestoreOrderMs(restore) > getOrderMs(manifest))
    .some(({ plan, phase }) => plan.target === stack && phase === 'done' && plan.archive !== id);
  if (isReplaced || hasOldPassword(ctx, manifest)) return true;
  const { missing, filledSince, live } = await compareData(ctx, { stack, manifest }, options.signal);
  if (filledSince.length > 0 && !isFromThisDeploy(gate, manifest)) return true;
  return missing.some(({ isCurable }) => isCurable) || (live === 'filled' && !holdsData(manifest));
}

/** Whether a new archive might help: this one is damaged, or of a version that can no longer be started or updated. */
const blamesArchive = ({ outcome, step, code }: Rehearsal): boolean =>
  outcome === 'inconclusive' &&
  (step === 'restore' || step === 'catch-up') &&
  (!isCircumstance(code as Fault['code']) || /_(?:DAMAGED|MISSING|CORRUPT|INVALID)$|^IMAGE_/.test(code));

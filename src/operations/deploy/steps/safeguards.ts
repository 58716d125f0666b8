// The deploy steps that rehearse an update and back the stack up before it.

import type { ComparedAnswer } from '../../../core/ask/evidence.ts';
import { summarizeEvidence } from '../../../core/ask/summary.ts';
import { createSupersededFault } from '../../../core/async/superseded.ts';
import { Fault, getErrorMessage } from '../../../core/fault.ts';
import { flattenActions, type HookAction } from '../../../core/hook/action.ts';
import type { Safeguards } from '../../../core/hook/safeguards.ts';
import type { Stake } from '../../../core/start-check/stake.ts';
import { lacksSubnets } from '../../../core/status/circumstance.ts';
import { isGateCode } from '../../../core/status/limited-attempts.ts';
import {
  hasUpdateFailed,
  isClear,
  listObservations,
  type Rehearsal,
  summarizeLostTables,
  summarizeRehearsal,
} from '../../../core/status/rehearsal.ts';
import { planKey } from '../../../engine/cache.ts';
import type { Step, StepContext } from '../../../engine/step.ts';
import { attempts } from '../../../state/attempts.ts';
import { publishEvent } from '../../../state/event-bus.ts';
import type { RehearsalTurn } from '../../context.ts';
import { isCancelledBy } from '../../guards/with-activity.ts';
import {
  areSafeguardsDue,
  findDuePhases,
  findDueSafeguards,
  guardsOnlyDatabases,
  renderPhaseActions,
} from '../../hooks/due-phases.ts';
import type { TakeBackup } from '../../hooks/hook-dependencies.ts';
import { optsOut } from '../../hooks/stack-safeguards.ts';
import { isAttemptOf } from '../../images/stack-images.ts';
import { writeWithheldFiles } from '../../mounted-files/write-files.ts';
import { isFixOfOutage } from '../../reconcile/outages.ts';
import type { Policy } from '../../reconcile/policy.ts';
import { isAutomaticRetry } from '../../reconcile/remedies.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { assertNotCancelled } from '../cancelled-rehearsal.ts';
import {
  backUpProviders,
  hasBegunChanges,
  isBackupImpossible,
  listDueProviders,
  type Provider,
  selectBackedUp,
} from '../database-backups.ts';
import { type DeployRun, type DeployTarget, getEvaluation } from '../deploy-run.ts';
import { withRehearsalTurn } from '../rehearsal-turn.ts';
import { describeSkip } from '../skipped-rehearsal.ts';
import { settleAfterBackup } from '../starting-databases.ts';
import { assertAccepted, guardUpdateBackup, isFix } from '../update-backup.ts';
import { askBeforeUpdate } from './ask.ts';

const MAX_SEARCHED_EVENTS = 50;

const rehearsedKey = planKey<true>('rehearsed');
const backedUpKey = planKey<true>('backed-up');

type DueSafeguards = { readonly evaluated: EvaluatedStack } & Safeguards;
type Note = (line: string) => void;

async function loadDue(run: DeployRun, { cache }: StepContext, stack: string): Promise<DueSafeguards> {
  const evaluated = await getEvaluation(run, { cache, fresh: false }, stack);
  return { evaluated, ...findDueSafeguards(evaluated, run.deps.store.attempt(stack)) };
}

/**
 * The step that rehearses the update. It runs before the project files are written, so that a failure leaves the live
 * stack as it is.
 */
export function rehearseUpdate(run: DeployRun, policy: Policy | undefined): Step<DeployTarget> {
  return {
    name: 'rehearse',
    title: 'rehearse the update',
    touches: 'runtime',
    applicable: async (ctx, { payload }) => (await loadDue(run, ctx, payload.stack)).rehearsal !== null,
    check: (ctx, { payload }) => ctx.cache.get(rehearsedKey.at(payload.stack)) === true,
    async execute(ctx, { payload }) {
      const due = await loadDue(run, ctx, payload.stack);
      const { evaluated } = due;
      const { note } = ctx;
      // A rehearsal that would let the update pass without the data is not worth the wait.
      if (due.acceptsInconclusive) await requireWholeBackup(run, ctx, payload.stack);
      // A request to stop ends the rehearsal at once, since it changes nothing that must be finished and may take an
      // hour.
      const stop = run.stop ? AbortSignal.any([ctx.signal, run.stop]) : ctx.signal;
      let answers: readonly ComparedAnswer[] = [];
      await withRehearsalTurn(run, payload.stack, { signal: stop, note, policy }, async (signal, turn) => {
        const result = await runRehearsal(run, due, { signal, note, turn });
        if (!result) return;
        acceptOrHold(run, due, result, note);
        answers = result.evidence?.answers ?? [];
      });
      if (run.isNested || !describeSkip(run.deps, evaluated))
        await askBeforeUpdate(run, evaluated, answers, { signal: stop, note });
      ctx.cache.set(rehearsedKey.at(payload.stack), true);
    },
  };
}

/** Returns null if the update goes on without a result. */
async function runRehearsal(
  run: DeployRun,
  { evaluated, rehearsal }: DueSafeguards,
  options: { readonly signal: AbortSignal; readonly note: Note; readonly turn: RehearsalTurn },
): Promise<Rehearsal | null> {
  const { rehearseUpdate } = run.ctx;
  if (!rehearseUpdate) throw new Error('this context cannot rehearse an update');
  // An operator's decision to skip is read after the turn has begun, so that a later one finds the rehearsal and ends
  // it. A signed upgrade is always rehearsed.
  const skip = run.isNested ? null : describeSkip(run.deps, evaluated);
  if (skip) {
    options.note(`warning: ${skip}`);
    return null;
  }
  // The controller reuses a failed result, or it would rehearse again for every commit. `apply` asks for a new try.
  const reusesFailure = run.controller !== undefined;
  if (reusesFailure) assertNotCancelled(run.deps, evaluated);
  return rehearseUpdate(evaluated, {
    ...options,
    timeoutMs: rehearsal?.timeoutMs ?? null,
    reusesFailure,
    archive: run.rehearsalArchive,
    isUrgent: isFixOfOutage(run.deps, evaluated) && !isAutomaticRetry(run.deps, evaluated),
  }).catch((error: unknown) => {
    const isOfGate = error instanceof Fault && (isGateCode(error.code) || error.code === 'ARCHIVE_NO_SPACE');
    if (!isOfGate) throw error;
    if (rehearsal?.onFailure !== 'continue' && !goesOnWithoutSubnet(run, evaluated, error)) throw error;
    options.note(`warning: ${error.message}`);
    warnOnce(run, evaluated, 'UpdateUnrehearsed', error.message);
    return null;
  });
}

/**
 * Used-up subnets do not come back by themselves, and a stack that is down cannot wait for the cure. An update that was
 * held before the outage was not made to end it, and any crash would otherwise release that update.
 */
function goesOnWithoutSubnet({ deps }: DeployRun, update: EvaluatedStack, error: Fault): boolean {
  const { attempt } = update;
  const wasHeld = attempt?.lastFault && lacksSubnets(attempt.lastFault) && isAttemptOf(attempt, update);
  return lacksSubnets(error) && isFixOfOutage(deps, update) && !wasHeld;
}

/** Throws if the result holds the update, and otherwise reports what the rehearsal has found. */
function acceptOrHold(
  run: DeployRun,
  { evaluated, rehearsal, acceptsInconclusive }: DueSafeguards,
  result: Rehearsal,
  note: Note,
): void {
  const fault = judge(result);
  const goesOn = rehearsal?.onFailure === 'continue' || (acceptsInconclusive && !hasUpdateFailed(result));
  if (fault && !goesOn) throw fault;
  if (fault && result.outcome === 'failed') {
    const { stack, revision } = result;
    publishEvent(run.deps, { stack, revision, level: 'error', reason: 'RehearsalFailed', message: fault.message });
  } else if (fault) warnOnce(run, evaluated, 'UpdateUnrehearsed', fault.message);
  for (const line of summarizeLostTables(result))
    warnOnce(run, evaluated, 'TablesShrank', `in the rehearsal, ${line}; see \`windlass history ${result.stack}\``);
  for (const line of listObservations(result)) note(`warning: ${line}`);
  note(fault ? `warning: ${fault.message}` : `rehearsal ${summarizePass(result)}`);
}

/** An update passes the gate again at each retry, and after each wait for a window. */
function warnOnce(
  { deps }: DeployRun,
  { name: stack, snapshot }: EvaluatedStack,
  reason: 'TablesShrank' | 'UpdateUnrehearsed',
  message: string,
): void {
  const revision = snapshot.revision.commit;
  const sinceMs = deps.store.applied(stack)?.atMs ?? 0;
  const isKnown = deps.store
    .events({ stack, limit: MAX_SEARCHED_EVENTS })
    .some((event) => event.reason === reason && event.revision === revision && event.atMs >= sinceMs);
  if (!isKnown) publishEvent(deps, { stack, revision, level: 'warning', reason, message });
}

function summarizePass(result: Rehearsal): string {
  if (!result.neverHadData) return summarizeRehearsal(result);
  return `passed: the stack has never had data${result.evidence ? `; ${summarizeEvidence(result.evidence)}` : ''}`;
}

/** Returns the error that keeps the update from the live stack, or null. */
function judge(result: Rehearsal): Fault | null {
  const { log, stack } = result;
  if (isClear(result)) return null;
  const data = { stack, log };
  if (hasUpdateFailed(result))
    return new Fault('REHEARSAL_FAILED', `the rehearsal ${summarizeRehearsal({ ...result, outcome: 'failed' })}`, {
      data,
    });
  return new Fault('REHEARSAL_INCONCLUSIVE', `the update cannot be rehearsed: ${result.message}`, { data });
}

/**
 * The step that backs up before the update. A retry keeps the backup of the first attempt, because that attempt's hooks
 * may have changed the data since.
 */
export function backUpBeforeUpdate(run: DeployRun): Step<DeployTarget> {
  return {
    name: 'back-up',
    title: 'back up before the update',
    touches: 'runtime',
    applicable: async (ctx, { payload: { stack } }) =>
      (await loadDue(run, ctx, stack)).takesBackup || (await loadProviders(run, ctx, stack)).length > 0,
    check: async (ctx, { payload: { stack } }) =>
      ctx.cache.get(backedUpKey.at(stack)) === true ||
      (run.deps.store.attempt(stack)?.backup !== undefined && (await loadProviders(run, ctx, stack)).length === 0),
    async execute(ctx, { payload: { stack } }) {
      const { store } = run.deps;
      const { evaluated, takesBackup } = await loadDue(run, ctx, stack);
      const hadBackup = store.attempt(stack)?.backup !== undefined;
      if (takesBackup && !hadBackup) await backUpOwnData(run, ctx, evaluated);
      const providers = await loadProviders(run, ctx, stack);
      await backUpProviders(run, stack, providers, { signal: ctx.signal, note: ctx.note }).catch(endUpdate);
      // The update may have waited long for the backup of a database, and the stack's files must match those rows.
      if (takesBackup && hadBackup && !hasBegunChanges(run.stacks.get(stack)!)) {
        attempts(store, stack).dropBackup();
        await backUpOwnData(run, ctx, evaluated);
      }
      if (takesBackup) await writeWithheldFiles(run.ctx, evaluated, async () => evaluated, ctx.signal);
      await settleAfterBackup(run, ctx, evaluated, ctx.signal);
      ctx.cache.set(backedUpKey.at(stack), true);
    },
  };
}

/** Lists the actions of `pre_update`, if this deploy has yet to run them for an update of a live stack. */
function listDueActions({ deps }: Pick<DeployRun, 'deps'>, evaluated: EvaluatedStack): readonly HookAction[] {
  const attempt = deps.store.attempt(evaluated.name);
  if (deps.isCopy || attempt?.migration || !findDuePhases(evaluated, attempt).before.includes('pre_update')) return [];
  return renderPhaseActions(evaluated.stack, evaluated.snapshot, 'pre_update').actions;
}

/** Whether the step `back-up` or an action of `pre_update` is still to back up the stack's own data. */
export async function isBackupAhead(run: DeployRun, ctx: StepContext, stack: string): Promise<boolean> {
  const { evaluated, takesBackup } = await loadDue(run, ctx, stack);
  if (takesBackup)
    return run.deps.store.attempt(stack)?.backup === undefined || (await loadProviders(run, ctx, stack)).length > 0;
  // An upgrade has its safety archive, and starts the new server before the hooks.
  return !run.isNested && flattenActions(listDueActions(run, evaluated)).some(({ kind }) => kind === 'backup');
}

/** Holds the update if a backup that it asks for would lack data that it can change. */
export async function requireWholeBackup(run: DeployRun, ctx: StepContext, stack: string): Promise<void> {
  const { evaluated } = await loadDue(run, ctx, stack);
  assertAccepted(run.deps, evaluated, await listBackupStakes(run, evaluated, ctx.signal));
}

/**
 * Lists the data that the update can change, and that the backups before it would lack. It changes nothing. The stacks
 * of the update's databases are found by resolving its jobs, which `isOwnOnly` rules out for an untrusted update.
 */
export async function listBackupStakes(
  run: Pick<DeployRun, 'ctx' | 'deps'>,
  evaluated: EvaluatedStack,
  signal: AbortSignal,
  isOwnOnly = false,
): Promise<readonly Stake[]> {
  const { deps } = run;
  const attempt = deps.store.attempt(evaluated.name);
  if (deps.isCopy || isFix(deps, evaluated) || !areSafeguardsDue(evaluated, attempt)) return [];
  // An action in a branch may not run, and is judged by its archive.
  const hasAction = listDueActions(run, evaluated).some(
    ({ kind, onFailure }) => kind === 'backup' && onFailure === 'abort',
  );
  const providers = isOwnOnly ? [] : await (hasAction ? listDueProviders : listProviders)(run, evaluated, signal);
  const backedUp = providers.flatMap(({ name, declared }) => (declared && optsOut(declared) ? [] : name));
  const stacks =
    findDueSafeguards(evaluated, attempt).takesBackup || hasAction ? [evaluated.name, ...backedUp] : backedUp;
  return (await run.ctx.findUnarchivedData?.(evaluated, { stacks }, signal)) ?? [];
}

const loadProviders = async (run: DeployRun, ctx: StepContext, stack: string): Promise<readonly Provider[]> =>
  listProviders(run, (await loadDue(run, ctx, stack)).evaluated, ctx.signal);

async function listProviders(
  run: Pick<DeployRun, 'ctx' | 'deps'>,
  evaluated: EvaluatedStack,
  signal: AbortSignal,
): Promise<readonly Provider[]> {
  const attempt = run.deps.store.attempt(evaluated.name);
  if (findDueSafeguards(evaluated, attempt).takesBackup) return listDueProviders(run, evaluated, signal);
  if (!guardsOnlyDatabases(evaluated) || !areSafeguardsDue(evaluated, attempt)) return [];
  return selectBackedUp(run, await listDueProviders(run, evaluated, signal));
}

async function backUpOwnData(run: DeployRun, ctx: StepContext, evaluated: EvaluatedStack): Promise<void> {
  const { createArchive } = run.ctx;
  if (!createArchive) throw new Error('this context cannot take a backup');
  ctx.note('backing up before the update');
  const take: TakeBackup = (allowsMissing = false) =>
    createArchive(evaluated.name, ctx.signal, undefined, undefined, { allowsMissing }).catch((error: unknown) => {
      if (!isBackupImpossible(run, evaluated, evaluated.name, error)) throw error;
      const message = getErrorMessage(error);
      return void ctx.note(`warning: updating without a backup, because the stack cannot be backed up: ${message}`);
    });
  await guardUpdateBackup(run.ctx, evaluated, take, ctx).catch(endUpdate);
}

/** Without its backup, the update must not go on. After an operator's cancellation, it is retried as after a failure. */
function endUpdate(error: unknown): never {
  const message = getErrorMessage(error);
  if (isCancelledBy(error, 'remedy')) throw createSupersededFault(message);
  throw isCancelledBy(error, 'operator') ? new Fault('ARCHIVE_FAILED', `before the update, ${message}`) : error;
}

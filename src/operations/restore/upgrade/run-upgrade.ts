// Runs a signed database upgrade. It deploys git's commit, and replaces the database's files at the step where an
// ordinary deploy would be refused for the new major version.

import { isEngineUnavailable } from '../../../core/engine-availability.ts';
import { asFault, Fault } from '../../../core/fault.ts';
import { listOwedPhases } from '../../../core/hook/owed-phases.ts';
import { formatRequestTrigger } from '../../../core/request/run-trigger.ts';
import { isGateCode } from '../../../core/status/limited-attempts.ts';
import { attempts } from '../../../state/attempts.ts';
import { publishEvent } from '../../../state/event-bus.ts';
import { deploy } from '../../deploy/deploy.ts';
import { rewriteAppliedFiles } from '../../deploy/steps/materialize.ts';
import { healDeployedDuring } from '../../deploy/watch-services.ts';
import { finishInterruptedWork } from '../../lifecycle/resume-interrupted.ts';
import { updateStackStatus } from '../../reconcile/update-status.ts';
import { getRevisionVerification } from '../../source/verify-revision.ts';
import { deployForRestore, evaluateWithImages } from '../deploy-restored.ts';
import { nameDroppedData } from '../dropped-data.ts';
import { endSwitch } from '../finish-restore.ts';
import type { RestoreJournal } from '../restore-journal.ts';
import { dropDeployedUsers } from '../switch/data-switch.ts';
import { retainUndoneData } from '../switch/undone-data.ts';
import { removeIsolatedServers } from './isolated-server.ts';
import { evaluateForUpgrade, selectChange, withImage } from './plan-upgrade.ts';
import {
  checkLiveServer,
  replaceFiles,
  returnToOldFiles,
  startNewServer,
  switchFiles,
  type UpgradeJournal,
} from './replace-files.ts';

interface UpgradeOptions {
  readonly signal: AbortSignal;
  readonly takeSafetyArchive: () => Promise<void>;
}

export const isUpgrade = (journal: RestoreJournal): journal is UpgradeJournal => journal.plan.upgrade !== undefined;

/** Continues from the recorded phase. The caller holds the stack's lease. */
export async function runUpgrade(journal: UpgradeJournal, options: UpgradeOptions): Promise<void> {
  const { ctx, plan, note } = journal;
  const { signal } = options;
  try {
    const { phase } = journal.record;
    // Roll back an upgrade that crashed during the replay. The database has been down since, and the old files bring it
    // back sooner than a second replay.
    if (phase === 'staged')
      throw new Fault('UPGRADE_FAILED', 'the upgrade was interrupted before the rows were verified');
    if (phase === 'booted') await switchFiles(journal, signal);
    if (phase !== 'back') {
      await removeIsolatedServers(ctx.deps, plan, signal);
      await finishInterruptedWork(ctx, plan.target, { signal, note });
      await deployCommit(journal, options);
    }
  } catch (error) {
    const fault = asFault(error, 'UPGRADE_FAILED');
    const isInterrupted = signal.aborted || isEngineUnavailable(fault.code);
    if (isInterrupted && journal.record.phase === 'switched') throw fault;
    recordFailure(journal, fault);
  }
  const isSwitched = journal.record.phase === 'switched';
  await (isSwitched ? endSwitch(journal, signal) : rollBackUpgrade(journal));
  const remarks = retainUndoneData(journal);
  const failure = journal.record.fault;
  const fault = failure && { ...failure, message: [failure.message, ...remarks].join('; ') };
  const { service, from, to } = plan.upgrade;
  const outcome = fault
    ? ({ level: 'error', reason: 'UpgradeFailed', message: fault.message } as const)
    : ({ level: 'info', reason: 'Upgraded', message: `database ${service} from PostgreSQL ${from} to ${to}` } as const);
  publishEvent(ctx.deps, { stack: plan.target, revision: plan.commit, ...outcome });
  journal.save({ phase: isSwitched ? 'done' : 'failed', fault, endedAtMs: ctx.deps.clock.nowMs() });
  if (fault) throw new Fault('UPGRADE_FAILED', fault.message);
}

async function deployCommit(journal: UpgradeJournal, { signal, takeSafetyArchive }: UpgradeOptions): Promise<void> {
  const { ctx, plan } = journal;
  const {
    target,
    commit,
    upgrade: { service, image },
  } = plan;
  const verified = getRevisionVerification(ctx.deps, null, commit);
  // Mark the stack as held, or its status would go on asking for the upgrade request that is now running.
  const outcome = { kind: 'held', reason: `the upgrade ${journal.record.id} is not finished` } as const;
  updateStackStatus(ctx.deps, target, { evaluated: null, newest: commit, verified, outcome, failures: 0 });
  if (journal.record.phase === 'begun' && journal.record.safetyArchive === null) {
    // The safety archive and the rehearsal would stop a server whose dump is incomplete, so refuse before them.
    const update = await evaluateForUpgrade(ctx, target, commit);
    await checkLiveServer(journal, update, signal);
    await healDeployedDuring(ctx, update, 'safety-archive', { signal, note: journal.note }, takeSafetyArchive);
  }
  const planned = await withImage(ctx, await evaluateForUpgrade(ctx, target, commit), service, image);
  const { failures } = await deploy({
    ctx,
    stacks: [planned],
    layers: [[target]],
    trigger: formatRequestTrigger(journal.record.id),
    isNested: true,
    rehearsalArchive: journal.record.safetyArchive ?? undefined,
    signal,
    async upgradeDatabases(changes, evaluate, signal) {
      try {
        if (journal.record.phase === 'begun') {
          selectChange(changes, service);
          await replaceFiles(journal, await evaluate(), signal);
        }
      } catch (error) {
        // The failed deploy goes back to the deployed revision, which must find its files in place.
        recordFailure(journal, asFault(error, 'UPGRADE_FAILED'));
        if (journal.record.phase === 'back') await returnToOldFiles(journal);
        throw error;
      }
      await startNewServer(journal, await evaluate(), signal);
    },
  });
  const fault = failures.get(target);
  if (journal.record.phase !== 'switched')
    throw fault ?? new Fault('UPGRADE_FAILED', 'the deploy ended before the upgrade');
  const evaluated = await ctx.evaluator.reevaluate(
    planned,
    await ctx.observer.observe([planned.resolved.desired.project]),
  );
  await nameDroppedData(journal, evaluated);
  if (fault) throw fault;
  await dropDeployedUsers(journal);
  updateStackStatus(ctx.deps, target, {
    evaluated,
    newest: commit,
    verified,
    outcome: { kind: 'deployed' },
    failures: 0,
  });
  journal.report(target, 'deployed and healthy', { fault: null });
}

/**
 * Records the failure, and decides where the database ends up: on the new version after the switch of its files, and
 * otherwise back on the old one.
 */
function recordFailure(journal: UpgradeJournal, fault: Fault): void {
  const { code } = fault;
  // The result of a request is published, so it must not include a rehearsal's message, which may quote data.
  const message = isGateCode(code)
    ? `its rehearsal did not pass; see \`windlass history ${journal.plan.target}\`, and push a fix before the next request`
    : fault.message;
  const { phase } = journal.record;
  const { redact } = journal.ctx.deps;
  const { service, from, to } = journal.plan.upgrade;
  if (phase === 'back') return;
  const outcome =
    phase === 'switched'
      ? `database ${service} is upgraded and stays on PostgreSQL ${to}, but the deploy failed: ${message}`
      : `${message}; database ${service} stays on PostgreSQL ${from}`;
  journal.save({ phase: phase === 'switched' ? phase : 'back', fault: { code, message: redact(outcome) } });
}

async function rollBackUpgrade(journal: UpgradeJournal): Promise<void> {
  const { ctx, plan } = journal;
  const { store } = ctx.deps;
  await returnToOldFiles(journal);
  const [applied, attempt] = [store.applied(plan.target), store.attempt(plan.target)];
  // If a deploy has already changed containers or owes hooks, leave it for the next commit to finish, as usual.
  if (!applied || attempt?.touched || listOwedPhases(attempt).length > 0) return;
  attempts(store, plan.target).abandon();
  try {
    const evaluated = await evaluateWithImages(ctx, plan.target, applied.revision);
    await rewriteAppliedFiles(ctx, evaluated);
    if (evaluated.diff.changes.length > 0) await deployForRestore(ctx, evaluated, 'undo', new AbortController().signal);
  } catch (error) {
    // The old files are back, so a failed heal here must not keep the stack from its next heal or commit.
    journal.report(plan.target, `not healed yet: ${ctx.deps.redact(asFault(error, 'UPGRADE_FAILED').message)}`);
  }
}

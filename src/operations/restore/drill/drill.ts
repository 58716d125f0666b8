// Tests the newest backups of a stack and its providers: restores them in isolation, runs the `test` hooks and cleans
// up.

import { rankArchives } from '../../../core/archive/last-state.ts';
import type { Manifest } from '../../../core/archive/manifest.ts';
import { describeUncoveredData, holdsData } from '../../../core/archive/partial.ts';
import { type Evidence, isGoodAnswer } from '../../../core/ask/evidence.ts';
import { summarizeEvidence } from '../../../core/ask/summary.ts';
import { isOptionalOneShot } from '../../../core/compose/optional-dependencies.ts';
import { describeTables } from '../../../core/databases/tables.ts';
import { asFault, Fault } from '../../../core/fault.ts';
import { isCircumstance } from '../../../core/status/circumstance.ts';
import { withSteps } from '../../../state/current-steps.ts';
import { publishEvent } from '../../../state/event-bus.ts';
import { recordDrill } from '../../../state/failed-drills.ts';
import { findLastRestore, toDataOrigin } from '../../../state/last-restore.ts';
import { isLeaseLost, runUnfenced } from '../../../state/lease-scope.ts';
import type { LastDrill } from '../../../state/records/drill.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import { findUnfinishedRevision } from '../../archive/unfinished-deploy.ts';
import { withdrawVerification } from '../../archive/verification-records.ts';
import { listHealthchecks } from '../../ask/first-answers.ts';
import type { OperationContext } from '../../context.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { RunRecorder } from '../../guards/run-recorder.ts';
import { withActivity } from '../../guards/with-activity.ts';
import { withStackRun } from '../../guards/with-stack-run.ts';
import { findNeighbours } from '../../links/neighbours.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { readCurrentFleet } from '../../source/current-fleet.ts';
import { describeLostMetadata } from '../lost-metadata.ts';
import { explainArchivedHooks } from './archived-hooks.ts';
import { askRestoredCopy } from './ask-copy.ts';
import { type BulkData, describeSample, mentionBulkData, withBulkData } from './bulk-data.ts';
import {
  archiveStatelessNeighbours,
  type CopyOptions,
  createIsolatedContext,
  listMembers,
  removeCopies,
  restoreCopies,
  testCopy,
  toCopyName,
  toCopyRestoreId,
} from './copies.ts';
import { type TurnOptions, withDrillLease } from './drill-lease.ts';
import type { IsolationFailure } from './isolation-failure.ts';
import { listLeftOut } from './sidecars.ts';

export interface DrillOptions extends CopyOptions, TurnOptions {
  readonly trigger?: string;
}

/**
 * Throws ARCHIVE_MISSING if there is no backup, LOCK_HELD while another drill runs, or the error that failed the drill.
 * The drill's resources are removed in every case; a failed cleanup is retried later.
 */
export const drill = (ctx: OperationContext, stack: string, options: DrillOptions): Promise<LastDrill> =>
  withSteps(ctx.deps, { stack, work: 'drill', note: options.onStep ?? options.note }, (onStep) =>
    drillInTurn(ctx, stack, { ...options, onStep }),
  );

async function drillInTurn(parent: OperationContext, stack: string, options: DrillOptions): Promise<LastDrill> {
  const ctx = parent.forStack(stack);
  requireArchiveTools(ctx.deps);
  const activity = {
    slot: 'drill',
    stack,
    kind: 'drill',
    trigger: options.trigger ?? 'cli',
    isCancellable: true,
  } as const;
  return withDrillLease(ctx, options, (signal) =>
    withActivity(ctx.deps, activity, signal, ({ signal }) =>
      withStackRun(ctx.deps, { operation: 'drill', stack }, { signal, leases: [] }, (signal, run) =>
        runDrill(ctx, stack, { ...options, signal }, run),
      ),
    ),
  );
}

async function runDrill(
  ctx: OperationContext,
  stack: string,
  options: DrillOptions,
  run: RunRecorder,
): Promise<LastDrill> {
  const { deps } = ctx;
  const { signal, trigger = 'cli', note = () => {}, onStep = note } = options;
  await removeCopies(ctx, options.note);
  const revision = deps.store.applied(stack)?.revision ?? '';
  const { id } = run.start({ operation: 'drill', trigger, revision, digest: '', hooks: [] });
  let archive = '';
  let bulk: readonly BulkData[] = [];
  let evidence: Evidence | undefined;
  const rebuilds: string[] = [];
  try {
    const neighbours = await findNeighbours(ctx, stack, signal);
    await archiveStatelessNeighbours(ctx, neighbours, signal);
    const listed = await listMembers(
      deps,
      stack,
      (id) => (archive = id),
      {},
      neighbours,
      (name) => findRecoveryArchive(deps, name),
    );
    const round = deps.state.stack.drillRounds.get(stack) ?? 0;
    const stacks = (await readCurrentFleet(ctx))?.fleet.stacks;
    const members = await withBulkData(deps, listed, stacks, round, signal);
    bulk = members.flatMap((member) => member.bulk);
    const isolatedCtx = createIsolatedContext(ctx);
    const isolated: IsolationFailure[] = [];
    const purpose = { subjects: [], onIsolated: (failure: IsolationFailure) => void isolated.push(failure) };
    const onRebuild = (line: string): void => void rebuilds.push(line);
    const { evaluated } = await restoreCopies(ctx, isolatedCtx, { id, members, purpose, onRebuild }, options);
    const { manifest } = members.at(-1)!;
    // Move on to the next sample of bulk data only now, so that one that could not be restored is tried again.
    if (bulk.length > 0) deps.state.stack.drillRounds.put(stack, round + 1);
    const restored = deps.state.request.restores.get(toCopyRestoreId(id, members.length - 1));
    const counts = [
      ...(manifest.databases ?? []).map(
        ({ service, tables }) => `database ${service} has its ${describeTables(tables)}`,
      ),
      ...bulk.map(describeSample),
      ...rebuilds,
      ...describeLostMetadata(restored ? [restored] : []),
    ];
    if (isolated[0]) {
      const { code, reason, log = [] } = isolated[0];
      for (const line of log) note(`warning: the copy logged: ${deps.redact(line)}`);
      const message = [
        `the data was restored and matches the archive, but no service was checked: ${reason}`,
        ...counts,
        ...describeUncoveredData(manifest),
      ].join('; ');
      return recordResult(deps, run, { archive, code, outcome: 'inconclusive', message: deps.redact(message) });
    }
    const leftOut = listLeftOut(ctx, evaluated.snapshot.revision.commit);
    const hasTests = await testCopy(isolatedCtx, toCopyName(ctx, stack), options, run.addHook).catch(
      async (error: unknown) => Promise.reject(await explainArchivedHooks(ctx, stack, evaluated.stack, error)),
    );
    const healthchecks = await listHealthchecks(isolatedCtx, evaluated.resolved.desired);
    const lacksUpstreams = neighbours.some(
      (other) => other.services.length > 0 && !members.some((member) => member.stack === other.stack),
    );
    const copy = { stack, declared: stacks?.get(stack), isolated: isolatedCtx, restored: evaluated, lacksUpstreams };
    const asked = await askRestoredCopy(ctx, copy, { ...options, note: onStep });
    evidence = { hasTests, healthchecks, answers: asked.answers };
    if (asked.fault) throw asked.fault;
    const oneShots = await reviewFailedOneShots(deps, evaluated, manifest);
    // Without data, a page that could not be checked leaves nothing about the archive unproven.
    const hasData = holdsData(manifest);
    const summary = [
      hasData
        ? `restored, and ${summarizeEvidence(evidence)}`
        : `the archive holds no data; restored, and ${summarizeEvidence({ ...evidence, answers: asked.answers.filter(isGoodAnswer) })}`,
      ...oneShots.explained,
      ...counts,
      ...(hasData ? asked.gaps : []),
      ...leftOut.map((name) => `service ${name} cannot run in isolation`),
    ].join('; ');
    const unread = leftOut.filter(
      (name) => manifest.mounts?.some(({ service, status }) => service === name && status === 'captured') ?? true,
    );
    const uncovered = [
      ...describeUncoveredData(manifest),
      ...oneShots.unexplained,
      ...unread.map((name) => `nothing ran on the data of ${name}`),
    ];
    const result: Pick<LastDrill, 'outcome' | 'message'> =
      uncovered.length === 0
        ? { outcome: 'verified', message: summary }
        : { outcome: 'partial', message: `${summary}, but the archive is not verified: ${uncovered.join('; ')}` };
    return recordResult(deps, run, { archive, code: '', evidence, ...result });
  } catch (error) {
    const fault = asFault(signal.aborted ? signal.reason : error, signal.aborted ? 'CANCELLED' : 'RESTORE_FAILED');
    const message = isCircumstance(fault.code)
      ? fault.message
      : [fault.message + mentionBulkData(bulk), ...rebuilds].join('; ');
    if (signal.aborted || fault.code === 'CANCELLED' || isLeaseLost(fault))
      runUnfenced(() => run.finish('cancelled', fault.message));
    else
      recordResult(deps, run, {
        archive,
        outcome: 'failed',
        code: fault.code,
        message: deps.redact(message),
        ...(evidence && { evidence }),
      });
    // The hook logs of the copy are removed with it, so the command that reads them would fail.
    const { read, ...data } = fault.data;
    throw read === undefined && message === fault.message
      ? fault
      : new Fault(fault.code, message, { data, cause: fault });
  } finally {
    await removeCopies(ctx, options.note);
  }
}

/**
 * Describes the one-shots that the copy got past. A failed release explains such a failure, and a real restore ends the
 * same way. Without that explanation, the one-shot may have found damage in the data.
 */
async function reviewFailedOneShots(
  deps: Dependencies,
  copy: EvaluatedStack,
  manifest: Manifest,
): Promise<{ readonly explained: readonly string[]; readonly unexplained: readonly string[] }> {
  const revision = findUnfinishedRevision(deps, manifest);
  const [explained, unexplained]: [string[], string[]] = [[], []];
  for (const service of deps.store.applied(copy.name)?.failedOneShots ?? []) {
    const failure = `one-shot ${service} failed on the archived data`;
    if (manifest.failedOneShots?.includes(service)) explained.push(`${failure}, as it had in a rollback`);
    else if (isOptionalOneShot(await copy.resolved.project(), service)) explained.push(`${failure}, but is optional`);
    else if (revision === null) unexplained.push(failure);
    else explained.push(`${failure}, which is from the unfinished deploy of ${revision.slice(0, 7)}`);
  }
  return { explained, unexplained };
}

const DRILL_EVENTS = {
  verified: { level: 'info', reason: 'Drilled' },
  partial: { level: 'warning', reason: 'DrillPartial' },
  inconclusive: { level: 'info', reason: 'DrillPartial' },
  failed: { level: 'error', reason: 'DrillFailed' },
} as const;

function recordResult(
  deps: Dependencies,
  run: RunRecorder,
  result: Pick<LastDrill, 'archive' | 'outcome' | 'code' | 'message' | 'evidence'>,
): LastDrill {
  const { state, clock } = deps;
  const { stack, startedAtMs, revision } = run.record;
  const last: LastDrill = { ...result, atMs: clock.nowMs(), durationMs: clock.nowMs() - startedAtMs };
  const isVerified = result.outcome === 'verified';
  recordDrill(state, stack, last);
  if (isVerified) {
    state.archive.drilledAtMs.put(result.archive, last.atMs);
    state.stack.lastPassedDrills.put(stack, { archive: result.archive, atMs: last.atMs });
  }
  // Damage invalidates the archive's earlier verification results.
  else if (/^(?:ARCHIVE|PAYLOAD)_(?:DAMAGED|MISSING|CORRUPT|INVALID|HOSTILE)$/.test(result.code))
    withdrawVerification(state, result.archive);
  const prefix = result.archive === '' ? '' : `archive ${result.archive.slice(0, 12)}: `;
  publishEvent(deps, {
    stack,
    ...DRILL_EVENTS[result.code ? 'failed' : result.outcome],
    message: `${prefix}${result.message}`,
    revision,
  });
  run.finish(result.outcome === 'failed' ? 'failed' : 'succeeded', `${prefix}${result.message}`);
  return last;
}

/**
 * Finds the archive that a recovery would use, in any store. On a new host only a replica has the backups, and a moved
 * stack has only the archive of its old name.
 */
export async function findRecoveryArchive(
  deps: Dependencies,
  stack: string,
): Promise<{ readonly id: string } | undefined> {
  const { store, replicas = [] } = requireArchiveTools(deps).archives;
  const listings = await Promise.allSettled([store, ...replicas.map(({ store }) => store)].map((each) => each.list()));
  const listed = listings.flatMap((listing) => (listing.status === 'fulfilled' ? listing.value : []));
  const restore = findLastRestore(deps.state, stack);
  const [found] = rankArchives(
    listed.filter((entry) => entry.kind === 'archive'),
    stack,
    restore && toDataOrigin(restore),
  );
  const failure = listings.find((listing) => listing.status === 'rejected');
  if (!found && failure) throw failure.reason;
  return found;
}

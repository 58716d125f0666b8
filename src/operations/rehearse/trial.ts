// Runs the steps of one rehearsal, which report what they see and judge nothing. "The copy" is the temporary, isolated
// stack that is restored from an archive of the live stack and then updated.
import { holdsData } from '../../core/archive/partial.ts';
import { listProjectContainers } from '../../core/diff/containers.ts';
import { REFUSED_LOGIN } from '../../core/diff/password-changes.ts';
import { asFault, Fault, ignoreFault } from '../../core/fault.ts';
import { readAppliedImages } from '../../core/images/pins.ts';
import { withDependencies } from '../../core/render/only-services.ts';
import { isSharedNetwork } from '../../core/render/sandbox.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import { isPassingFailure } from '../../core/status/circumstance.ts';
import { isLeaseLost } from '../../state/lease-scope.ts';
import { ArchiveSource } from '../archive/archive-source.ts';
import { requireArchiveTools } from '../archive/read-archive.ts';
import { followsFailedRelease } from '../archive/unfinished-deploy.ts';
import { describeObstacles, listHealthchecks } from '../ask/first-answers.ts';
import { listNewErrors } from '../ask/service-log.ts';
import type { OperationContext } from '../context.ts';
import { readFailureLog } from '../deploy/failure-log.ts';
import type { RunRecorder } from '../guards/run-recorder.ts';
import { renderPhaseActions } from '../hooks/due-phases.ts';
import { loadDeployedSubject } from '../hooks/load-revision.ts';
import { findStackSafeguards } from '../hooks/stack-safeguards.ts';
import { findNeighbours, type Neighbour } from '../links/neighbours.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { InvalidStack, ignoreUnresolved } from '../resolve/invalid-stack.ts';
import { describeLeftOutFiles, withBulkData } from '../restore/drill/bulk-data.ts';
import { recordAnonymousVolumes } from '../restore/drill/clean-up.ts';
import {
  archiveStatelessNeighbours,
  type Copies,
  type CopyOptions,
  createIsolatedContext,
  listMembers,
  type Member,
  restoreCopies,
  testCopy,
  toCopyName,
} from '../restore/drill/copies.ts';
import type { ReadinessWatch } from '../restore/drill/readiness.ts';
import { acceptBrokenCopy, listLeftOut, startCopy } from '../restore/drill/sidecars.ts';
import { askNewVersion, askOldVersion } from './answer-watch.ts';
import type { CopyContexts } from './copy-commit.ts';
import { findMissedHosts } from './cut-off.ts';
import {
  bringsNewPassword,
  mayHoldFailedUpdate,
  type ReloadedVersion,
  reloadDeployedVersion,
} from './deployed-version.ts';
import { describeLeftOut, type FailedUpdate, failsByItself, findFailedMigration } from './failed-migration.ts';
import { describeAbsence, listGaps, listOmittedAccess } from './gaps.ts';
import { createRehearsalVault } from './live-secrets.ts';
import { compareData, hasOnlyEmptyArchives, hasOnlyEmptyDatabases } from './missing-data.ts';
import { countWithoutUpdate } from './old-version-rows.ts';
import { chooseOwnArchive, describePurpose, hasPendingChange, type RehearsalSubject } from './plan-update.ts';
import { readRefusedLogins } from './refused-logins.ts';
import { TableWatch } from './table-watch.ts';
import { followVolumes, planCopyUpdate, updateCopy } from './update-copy.ts';
import { hasFailedOnData, isSameCrash, type Seen } from './verdict.ts';

export interface Trial extends CopyOptions {
  readonly ctx: OperationContext;
  readonly subject: RehearsalSubject;
  readonly run: RunRecorder;
  readonly memoryBytes: number;
  readonly readiness: ReadinessWatch;
  /** The update's crash on an earlier copy. The trial then ends before the update, unless the old version crashes so too. */
  readonly crash?: Fault | undefined;
  /** If set, the trial updates nothing, and only counts the rows of the old version after this time. */
  readonly countsAfterMs?: number;
}

/** A step yields what it has seen so far, so that nothing is lost if it throws later. */
type Step<Result = void> = AsyncGenerator<Partial<Seen>, Result>;

interface Restored extends CopyContexts {
  readonly planned: EvaluatedStack;
  readonly member: Member;
  readonly purpose: Awaited<ReturnType<typeof describePurpose>>;
  readonly copies: Copies;
  readonly deployed: ReloadedVersion | null;
}

export async function runTrial(trial: Trial): Promise<Seen> {
  const { signal } = trial;
  let seen: Seen = { step: 'plan', members: [], gaps: [], taken: [], missing: [] };
  const record = async <Result>(step: Step<Result>): Promise<Result> => {
    for (;;) {
      const { done, value } = await step.next();
      if (done) return value;
      const { gaps = [], taken = [] } = value;
      seen = { ...seen, ...value, gaps: [...seen.gaps, ...gaps], taken: [...seen.taken, ...taken] };
    }
  };
  let restored: Restored | undefined;
  try {
    restored = await record(restoreStack(trial, await trial.subject.plan(signal)));
    const earlierFault = await catchUp(trial, restored);
    if (trial.crash && !isSameCrash(trial.crash, earlierFault)) return seen;
    if (trial.countsAfterMs !== undefined) {
      const { isolated, planned } = restored;
      return {
        ...seen,
        tables: await countWithoutUpdate(isolated, planned, seen.members, trial.countsAfterMs, signal),
      };
    }
    const update = await record(prepareUpdate(trial, restored, earlierFault));
    await record(tryUpdate(trial, restored, update, seen));
    return seen;
  } catch (error) {
    if (isLeaseLost(error)) throw error;
    seen = { ...seen, fault: toFault(signal.aborted ? signal.reason : error) };
    return { ...seen, ...(signal.aborted ? { isOutOfTime: true } : await examineFailure(trial, seen, restored)) };
  }
}

async function* restoreStack(trial: Trial, planned: EvaluatedStack): Step<Restored> {
  const { ctx, subject, signal, memoryBytes } = trial;
  const { deps } = ctx;
  const { id, stack } = trial.run.record;
  yield { step: 'archive', planned };
  const neighbours = await findNeighbours(ctx, stack, signal, planned);
  await archiveStatelessNeighbours(ctx, neighbours, signal);
  let archive = '';
  const choose = chooseOwnArchive(stack, trial.subject.archive);
  const onArchive = (chosen: string): string => (archive = chosen);
  const listing = listMembers(deps, stack, onArchive, planned.stack.integrate, neighbours, undefined, choose);
  yield { members: await listing.catch(() => []), archive };
  const listed = await listing;
  const member = listed.at(-1)!;

  yield { step: 'restore', followsFailedRelease: followsFailedRelease(deps, member.manifest) };
  const members = await withBulkData(deps, listed, planned.snapshot.fleet.stacks, null, signal);
  const leftOutFiles = members.flatMap(({ bulk }) => bulk.map(describeLeftOutFiles));
  const clients: string[] = [];
  yield { members, clients, gaps: [...leftOutFiles, ...listGaps(planned, member.manifest)] };
  const { vault, followLive } = createRehearsalVault(deps, stack, toCopyName(ctx, stack));
  const hostBlobs = new Map<string, Uint8Array>();
  const source = new ArchiveSource(deps, requireArchiveTools(deps).archives.store, (oid, maxBytes) =>
    hostBlobs.has(oid) ? Promise.resolve(hostBlobs.get(oid)!) : (subject.source ?? deps.source).blob(oid, maxBytes),
  );
  const isolated = createIsolatedContext(ctx, { vault, source });
  isolated.readiness = trial.readiness;
  const purpose = await describePurpose(planned, member.manifest, (service) => clients.push(service));
  const copies = await restoreCopies(ctx, isolated, { id, members, rehearsal: { memoryBytes }, purpose }, trial);
  await recordAnonymousVolumes(ctx, id);
  const copied = members.filter((one) => !copies.failures.has(one.stack));
  const absent = neighbours.filter((other) => !copied.some((one) => one.stack === other.stack));
  const describe = (use: Neighbour['use']): string[] =>
    absent.filter((one) => one.use === use).map((one) => describeAbsence(one, copies.failures.get(one.stack)));
  const found = await checkData(trial, planned, copied, copies);
  yield { ...found, missing: [...describe('needed'), ...found.missing], absences: describe('reachable') };
  yield { step: 'catch-up', earlierFault: copies.fault, taken: [...describe('reachable'), ...describe('apart')] };
  followLive();
  const deployed = await reloadDeployedVersion(ctx, planned, signal);
  return { live: { ...deps, source }, isolated, hostBlobs, planned, member, purpose, copies, deployed };
}

async function checkData({ ctx, subject, signal }: Trial, planned: EvaluatedStack, copied: Member[], copies: Copies) {
  const [missing, gaps]: [string[], string[]] = [[], []];
  let data: NonNullable<Seen['data']> = 'present';
  const shared = copies.evaluated.resolved.desired.volumes.filter(({ external }) => external);
  const { volumes: liveNames = {} } = copies.evaluated.resolved.desired.sandbox?.liveNames ?? {};
  const lends = ({ manifest }: Member, source?: string): boolean =>
    manifest.volumes.some(
      ({ name, payload }) =>
        payload !== null && name === (source ?? name) && shared.some(({ key }) => liveNames[key] === name),
    );
  const needed = copied.filter((member) => member.neighbour?.use !== 'reachable' || lends(member));
  const hasData = needed.some(({ manifest }) => holdsData(manifest));
  const hasGate = Boolean(findStackSafeguards(ctx.deps, planned.stack, planned.snapshot.fleet)?.rehearsal);
  for (const member of needed) {
    const isOwn = member === needed.at(-1);
    const { missing: lacking, filledSince, live } = await compareData(ctx, member, signal, isOwn ? planned : undefined);
    missing.push(
      ...lacking.flatMap((one) => (copied.some((other) => lends(other, one.source)) ? [] : one.description)),
    );
    // With a current archive, or a deploy that will take one and rehearse again, newly filled data is only a gap.
    if (subject.isFresh?.(member.stack, member.manifest) ?? hasGate) gaps.push(...filledSince);
    else if (hasData) missing.push(...filledSince);
    if (data === 'absent' || hasData) continue;
    const isEmpty = live === 'empty' || (isOwn && subject.hasNewArchive);
    data = live === 'none' || (isEmpty && (await hasOnlyEmptyArchives(ctx.deps, member.stack))) ? 'never' : 'absent';
  }
  const { hooks } = copies.evaluated.stack;
  if (copies.fault && hooks['pre_backup']?.length && hooks['post_restore']?.length)
    missing.push(`the \`post_restore\` hooks, which may load a dump, did not finish: ${copies.fault.message}`);
  return { missing, gaps, data };
}

/** Brings the copy to the deployed version, where the real update will start. Returns why the copy is not up, or null. */
async function catchUp(trial: Trial, restored: Restored): Promise<Fault | null> {
  const { ctx, run, signal, note } = trial;
  const { planned, member, purpose, copies, isolated, deployed: reloaded } = restored;
  const { applied, index, health } = planned;
  // Without a pending change, the way from the archive to the deployed version is the update to rehearse.
  if (!applied || !hasPendingChange(planned)) return copies.fault;
  const { revision, images } = member.manifest;
  const pins = readAppliedImages(applied, index);
  const hasSameImages = images.every(({ service, imageId }) => imageId === (pins[service]?.id ?? null));
  if (hasSameImages && revision?.commit === applied.revision) return copies.fault;
  // If the update brings nothing but new values, the copy would get them here and leave nothing to compare.
  if (reloaded?.hasNewValues && reloaded.resolved.desired.digest === planned.resolved.desired.digest)
    return copies.fault;
  const deployed = reloaded ?? (await loadDeployedSubject(ctx, applied, signal));
  const evaluated = await planCopyUpdate(restored, member, deployed, pins, signal);
  if (evaluated.diff.changes.length === 0) return copies.fault;
  note?.(`updating ${evaluated.name} to the deployed ${applied.revision.slice(0, 7)}`);
  const { id } = run.record;
  const started = await startCopy(isolated, evaluated, {
    manifest: member.manifest,
    purpose,
    evaluate: (leftOut) => planCopyUpdate(restored, member, deployed, pins, signal, leftOut),
    deploy: async (version) => {
      const { failure } = await updateCopy(isolated, version, id, trial);
      await recordAnonymousVolumes(ctx, id);
      return failure?.fault ?? null;
    },
  });
  // If both the archived and the live version work, the copy has failed in getting from one to the other.
  if (started.fault && !copies.fault && health.state !== 'failed' && !reloaded?.hasNewValues) throw started.fault;
  if (started.fault) acceptBrokenCopy(isolated, started.evaluated, started.fault);
  return started.fault;
}

/**
 * Whether a new password, a new secret or a failed release may have broken the old version on the copy. Its failure
 * then excuses nothing, and earlier copies are the measure.
 */
function distrustsOldVersion({ live, planned, member, deployed, copies: { fault } }: Restored): boolean {
  const isLockedOut = REFUSED_LOGIN.test(String(fault?.data['log'] ?? ''));
  const hasEverStarted = live.state.stack.answers.get(planned.name) !== null;
  if (fault && !isLockedOut && !hasEverStarted) return false;
  if ((isLockedOut && hasEverStarted) || bringsNewPassword(live, planned)) return true;
  return deployed?.hasNewValues || mayHoldFailedUpdate(live, member.manifest);
}

async function* prepareUpdate(trial: Trial, restored: Restored, earlierFault: Fault | null): Step<FailedUpdate> {
  const { ctx, signal, note } = trial;
  const { planned, member, purpose, isolated, deployed } = restored;
  const { subjects } = purpose;
  const applied = ctx.deps.store.applied(toCopyName(ctx, planned.name))!;
  const { failedOneShots: skippedOneShots = [] } = applied;
  yield { step: 'isolate', earlierFault, skippedOneShots };
  trial.readiness.end();
  const before = listOmittedAccess(await loadDeployedSubject(isolated, applied, signal));
  if (planned.applied) followVolumes(ctx, applied.stack, planned.applied.desired, planned.resolved.desired);
  const copy = await planCopyUpdate(restored, member, planned, planned.images.pins, signal);
  const { sandbox, services } = copy.resolved.desired;
  const omitted = listOmittedAccess(copy);
  const leftOut = listLeftOut(ctx, copy.snapshot.revision.commit);
  const isUpdate = copy.diff.changes.length > 0;
  if (!isUpdate) yield { gaps: ['the archive already has this version, so nothing is updated'] };
  for (const name of skippedOneShots.filter((name) => copy.failedOneShots?.includes(name)))
    yield { gaps: [`one-shot ${name} has failed before the update, and does not run again`] };
  const untouched = services
    .map(({ name }) => name)
    .filter((name) => !withDependencies(purpose.update.project, [name]).some((one) => subjects.includes(one)));
  yield {
    // Joining a network excuses nothing by itself. The failure must show that a host on it was missed.
    newAccess: omitted.filter((access) => !before.includes(access) && !isSharedNetwork(access)),
    taken: [...leftOut.map(describeLeftOut), ...omitted],
    unknown: sandbox?.unknown ?? [],
    untouched,
    bystanders: untouched.filter((name) => sandbox?.lostAccess?.[name]?.some((kind) => kind !== 'path')),
  };
  const update = { planned, copy, subjects, leftOut };
  if (!earlierFault) return update;
  // With the new values, the copy has already tried the update.
  const isTried = distrustsOldVersion(restored) && deployed?.hasNewValues && !hasPendingChange(copy);
  const isOwnFailure = isTried && (await failsByItself(update, earlierFault));
  if (isOwnFailure) yield { step: 'start', isOwnFailure };
  if (!isUpdate || isOwnFailure) throw earlierFault;
  note?.('the version before the update does not come up on the copy; trying the update anyway');
  yield { gaps: [`the version before the update did not come up: ${earlierFault.message}`] };
  return update;
}

async function* tryUpdate(trial: Trial, restored: Restored, tried: FailedUpdate, seen: Seen): Step {
  const { ctx, run, signal, note } = trial;
  const { planned, member, isolated } = restored;
  const { copy } = tried;
  const { desired } = copy.resolved;
  const oldCopy = { ctx: isolated, desired: ctx.deps.store.applied(copy.name)!.desired };
  const isDistrusted = distrustsOldVersion(restored);
  note?.('checking the old version on the copy');
  // A first request may write to the database, so it comes before the count.
  const old = await askOldVersion(trial, planned, oldCopy, { hasStarted: !seen.earlierFault, isDistrusted });
  const tables = new TableWatch();
  yield { tables, hasWorked: old.hasWorked, gaps: describeObstacles(old) };
  await tables.countBefore(isolated, planned, seen.members, signal);
  yield { earlierRefusals: await readRefusedLogins(isolated, planned, seen.members, signal) };

  note?.(`updating ${copy.name} to ${trial.subject.revision.slice(0, 7)}`);
  const update = await updateCopy(isolated, copy, run.record.id, trial);
  // The run may still have the hooks of an earlier copy.
  run.update({ hooks: [] });
  for (const hook of update.hooks) run.addHook(hook);
  yield { update, step: update.failure?.step ?? 'tables' };
  // A failed hook's own output is in the result, but the reason may be in the log of the service that it called.
  const fail = async (error: unknown): Promise<never> => {
    const log = error instanceof Fault && error.code === 'HOOK_FAILED' && (await readFailureLog(isolated, copy));
    if (log) run.keepLog(log);
    throw error;
  };
  if (update.failure) {
    const { fault } = update.failure;
    const isOwnFailure = isDistrusted && (await failsByItself(tried, fault));
    yield { isOwnFailure, migration: await findFailedMigration(tried, fault) };
    await fail(fault);
  }
  note?.('checking the data after the update');
  const isUpgrade = update.downtimeMs !== undefined;
  await tables.compare(isolated, desired, isUpgrade, signal);
  // An upgrade also carries over roles, rights and settings, which a server has even without a table.
  const mayHaveOnlyRoles = isUpgrade && seen.data === 'absent' && seen.members.length === 1;
  if (mayHaveOnlyRoles && (await hasOnlyEmptyDatabases(ctx, member, signal))) yield { data: 'present' };
  // The rows are not counted after `test` hooks, which may change them.
  if (renderPhaseActions(copy.stack, copy.snapshot, 'test').actions.length > 0)
    await tables.awaitRefill(isolated, copy, trial);
  yield { step: 'test' };
  const hasTests = await testCopy(isolated, copy.name, trial, run.addHook).catch(fail);

  yield { step: 'ask' };
  note?.('checking the new version on the copy');
  const healthchecks = [...new Set([...(await listHealthchecks(isolated, desired)), ...trial.readiness.checkedEarly])];
  const options = { ...trial, waitedMs: update.waitedMs };
  const { answers, fault, ...asked } = await askNewVersion(options, tried, isolated, old, seen.bystanders);
  yield { ...asked, evidence: { hasTests, healthchecks, answers } };
  if (fault) throw fault;
  yield { step: 'tables' };
  await tables.judge(isolated, copy, hasTests, trial);
}

/** Looks for the causes of a failure that show only while the copy exists. */
async function examineFailure(
  { ctx, memoryBytes, signal }: Trial,
  seen: Seen,
  restored?: Restored,
): Promise<Partial<Seen>> {
  if (!hasFailedOnData(seen) || isPassingFailure(seen.fault!) || seen.members.length === 0) return {};
  const copies = seen.members.map(({ stack }) => toCopyName(ctx, stack));
  const index = await ctx.observer.observe(copies.map(getProjectName)).catch(ignoreFault);
  const containers = copies.flatMap((copy) => (index ? listProjectContainers(index, getProjectName(copy)) : []));
  if (containers.some(({ detail }) => detail?.oomKilled && detail.resources.memoryBytes === memoryBytes))
    return { exceededBytes: memoryBytes };
  if (!restored) return {};
  const { planned, deployed, isolated } = restored;
  const { earlierRefusals, members } = seen;
  const newRefusals = earlierRefusals
    ? listNewErrors(earlierRefusals, await readRefusedLogins(isolated, planned, members, signal))
    : [];
  if (!deployed) return { newRefusals };
  const missedHosts = await findMissedHosts(ctx, { planned, deployed, copies }, seen.fault!).catch((error: unknown) =>
    error instanceof Fault && isPassingFailure(error) ? error : ignoreUnresolved(error),
  );
  return { newRefusals, missedHosts };
}

function toFault(error: unknown): Fault {
  if (!(error instanceof InvalidStack)) return asFault(error, 'FILES_FAILED');
  const [{ place, summary } = { summary: error.message }] = error.diagnostics;
  return new Fault(
    'COMPOSE_INVALID',
    place ? `${place.file}${place.line > 0 ? `:${place.line}` : ''}: ${summary}` : summary,
  );
}

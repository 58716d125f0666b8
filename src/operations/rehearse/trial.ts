// Runs the steps of one rehearsal, and judges how they ended. "The copy" is the temporary, isolated stack that is
// restored from an archive of the live stack and then updated.

import { holdsData } from '../../core/archive/partial.ts';
import type { Evidence } from '../../core/ask/evidence.ts';
import { summarizeEvidence } from '../../core/ask/summary.ts';
import { listDatabases } from '../../core/databases/declared.ts';
import { findFailedOneShotName } from '../../core/diff/compose-hooks.ts';
import { listProjectContainers } from '../../core/diff/containers.ts';
import { findPasswordChange, REFUSED_LOGIN } from '../../core/diff/password-changes.ts';
import { asFault, Fault, ignoreFault } from '../../core/fault.ts';
import { readAppliedImages } from '../../core/images/pins.ts';
import { withDependencies } from '../../core/render/only-services.ts';
import { isSharedNetwork } from '../../core/render/sandbox.ts';
import { formatSize } from '../../core/size.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import { isCircumstance, isPassingFailure } from '../../core/status/circumstance.ts';
import type { Rehearsal, RehearsalLimits } from '../../core/status/rehearsal.ts';
import type { Vault } from '../../ports/vault.ts';
import type { StoredRehearsal } from '../../state/records/rehearsal.ts';
import { ArchiveSource } from '../archive/archive-source.ts';
import { requireArchiveTools } from '../archive/read-archive.ts';
import { followsFailedRelease } from '../archive/unfinished-deploy.ts';
import { listHealthchecks } from '../ask/first-answers.ts';
import type { OperationContext } from '../context.ts';
import { readFailureLog } from '../deploy/failure-log.ts';
import type { RunRecorder } from '../guards/run-recorder.ts';
import { loadDeployedSubject } from '../hooks/load-revision.ts';
import { findStackSafeguards } from '../hooks/stack-safeguards.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import { describeLeftOutFiles, mentionBulkData, withBulkData } from '../restore/drill/bulk-data.ts';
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
import { findNeighbours, ignoreUnresolved, type Neighbour } from '../restore/drill/neighbours.ts';
import { acceptBrokenCopy, type CopyPurpose, listLeftOut, startCopy } from '../restore/drill/sidecars.ts';
import { AnswerWatch } from './answer-watch.ts';
import type { CopyContexts } from './copy-commit.ts';
import { findMissedHosts } from './cut-off.ts';
import { mayHoldFailedUpdate, type ReloadedVersion, reloadDeployedVersion } from './deployed-version.ts';
import { describeLeftOut, type FailedMigration, failsByItself, findFailedMigration } from './failed-migration.ts';
import { describeAbsence, explainIsolation, listGaps, listOmittedAccess } from './gaps.ts';
import { createRehearsalVault } from './live-secrets.ts';
import { compareData, hasOnlyEmptyArchives, hasOnlyEmptyDatabases } from './missing-data.ts';
import { describePurpose, hasPendingChange, type RehearsalSubject } from './plan-update.ts';
import { ReadinessWatch } from './readiness.ts';
import { computeRehearsalKey } from './stored-results.ts';
import { TableWatch } from './table-watch.ts';
import { type CopyUpdate, followVolumes, planCopyUpdate, updateCopy } from './update-copy.ts';

/** The steps that only prepare the copy, with what it means if one fails. The update is not to blame for that. */
const PREPARATIONS: Readonly<Record<string, string>> = {
  archive: '',
  restore: 'the archived version does not come up in isolation: ',
  'catch-up': 'the copy cannot be brought up to the deployed version, so take a new backup: ',
  isolate: '',
};

/** These steps do not depend on the stack's data, so missing data is no excuse if they fail. */
const STEPS_WITHOUT_DATA = ['plan', 'pull', 'build'];

/** By these steps, the update has come up, so it no longer matters whether the version before it did. */
const STEPS_AFTER_START = ['post_update', 'post_deployed', 'tables', 'test', 'ask'];

export class Trial {
  readonly #ctx: OperationContext;
  readonly #subject: RehearsalSubject;
  readonly #run: RunRecorder;
  readonly #limits: RehearsalLimits;
  readonly #options: CopyOptions;
  readonly #copy: string;
  readonly #tables = new TableWatch();
  readonly #readiness: ReadinessWatch;
  #answers: AnswerWatch | null = null;
  /** Null until the update has come up and passed its `test` hooks. */
  #evidence: Evidence | null = null;
  #step = 'plan';
  #archive = '';
  #planned: EvaluatedStack | null = null;
  #deployed: ReloadedVersion | null = null;
  #members: readonly Member[] = [];
  #update: CopyUpdate | null = null;
  #gaps: readonly string[] = [];
  /** The host access that the update adds, and that the copy therefore lacks for the first time. */
  #newAccess: readonly string[] = [];
  /** Describes what the sandbox has taken from the copy that the live stack has, such as access to the host. */
  #taken: readonly string[] = [];
  /** The data that should be backed up and is not in the copy. */
  readonly #missing: string[] = [];
  /**
   * The services that depend on an updated one and were left out of the copy. Without them, the rehearsal can fail, but
   * not pass.
   */
  readonly #clients: string[] = [];
  /** Says why the neighbours that the copy should have met are not there. */
  readonly #absences: string[] = [];
  #data: 'present' | 'absent' | 'never' = 'present';
  /** Why the version before the update does not come up in the copy. */
  #earlierFault: Fault | null = null;
  /**
   * The services that have lost access to the host in the sandbox, and have nothing to do with the update. If one
   * fails, which may be long after its start, the update is not to blame.
   */
  #bystanders: readonly string[] = [];
  /** The settings that the copy lacks only because Windlass does not know them. With any, the rehearsal cannot pass. */
  #unknown: readonly string[] = [];
  #failedMigration: FailedMigration | null = null;
  /** Set if the update does not come up, and the failure of the version before it is no sign that isolation is why. */
  #isOwnFailure = false;
  /** The one-shots of the version before the update that have failed on the copy, which was started without them. */
  #skippedOneShots: readonly string[] = [];

  constructor(
    ctx: OperationContext,
    subject: RehearsalSubject,
    run: RunRecorder,
    limits: RehearsalLimits,
    options: CopyOptions,
  ) {
    this.#ctx = ctx;
    this.#subject = subject;
    this.#run = run;
    this.#limits = limits;
    this.#options = options;
    this.#copy = toCopyName(ctx, subject.stack);
    this.#readiness = new ReadinessWatch(ctx);
  }

  /**
   * Whether the error of `run` may come from a stage that was cut short. The version before the update may have been
   * about to fail too, or not have finished its own migration.
   */
  needsCarefulRun(error: unknown): boolean {
    if (error === null || !this.#readiness.hasCutShort) return false;
    return !STEPS_WITHOUT_DATA.includes(this.#step) && !isCircumstance(toFault(error).code);
  }

  /** Throws whatever ends the rehearsal early. With `isCareful`, every stage waits out the settle time. */
  async run(isCareful: boolean): Promise<void> {
    const ctx = this.#ctx;
    const { stack } = this.#subject;
    const { signal, note } = this.#options;
    const { id } = this.#run.record;
    const planned = await this.#subject.plan(signal);
    this.#planned = planned;
    if (isCareful) this.#readiness.end();

    this.#step = 'archive';
    const neighbours = await findNeighbours(ctx, stack, signal, planned);
    await archiveStatelessNeighbours(ctx, neighbours, signal);
    const onArchive = (archive: string) => (this.#archive = archive);
    this.#members = await listMembers(ctx.deps, stack, onArchive, planned.stack.integrate, neighbours);
    const member = this.#members.at(-1)!;
    this.#gaps = listGaps(planned, member.manifest);

    this.#step = 'restore';
    const members = await withBulkData(ctx.deps, this.#members, planned.snapshot.fleet.stacks, null, signal);
    this.#members = members;
    this.#gaps = [...members.flatMap(({ bulk }) => bulk.map(describeLeftOutFiles)), ...this.#gaps];
    const { vault, followLive } = createRehearsalVault(ctx.deps, stack, this.#copy);
    const contexts = this.#openContexts(vault);
    const { isolated } = contexts;
    const rehearsal = { memoryBytes: this.#limits.memoryBytes };
    const purpose = await describePurpose(planned, member.manifest, (service) => this.#clients.push(service));
    const copies = await restoreCopies(
      ctx,
      isolated,
      { id, members: this.#members, rehearsal, purpose },
      this.#options,
    );
    this.#earlierFault = copies.fault;
    await recordAnonymousVolumes(ctx, id);
    await this.#checkData(planned, neighbours, copies);
    followLive();

    this.#step = 'catch-up';
    const deployed = await reloadDeployedVersion(ctx, planned, signal);
    this.#deployed = deployed;
    await this.#catchUp(contexts, member, planned, deployed, purpose);
    const usesEarlierCopies = this.#distrustsOldVersion(planned, member, copies.fault);

    this.#step = 'isolate';
    this.#readiness.end();
    const { store } = ctx.deps;
    this.#skippedOneShots = store.applied(this.#copy)!.failedOneShots ?? [];
    const before = listOmittedAccess(await loadDeployedSubject(isolated, store.applied(this.#copy)!, signal));
    if (planned.applied) followVolumes(ctx, this.#copy, planned.applied.desired, planned.resolved.desired);
    const evaluated = await planCopyUpdate(contexts, member, planned, planned.images.pins, signal);
    const omitted = listOmittedAccess(evaluated);
    // Joining a network excuses nothing by itself. The failure must show that a host on it was missed.
    this.#newAccess = omitted.filter((access) => !before.includes(access) && !isSharedNetwork(access));
    const isUpdate = evaluated.diff.changes.length > 0;
    this.#gaps = [...(isUpdate ? [] : ['the archive already has this version, so nothing is updated']), ...this.#gaps];
    const unrepeated = this.#skippedOneShots.filter((name) => evaluated.failedOneShots?.includes(name));
    this.#gaps = [
      ...this.#gaps,
      ...unrepeated.map((name) => `one-shot ${name} has failed before the update, and does not run again`),
    ];
    const leftOut = listLeftOut(ctx, evaluated.snapshot.revision.commit);
    this.#taken = [...this.#taken, ...leftOut.map(describeLeftOut), ...omitted];
    this.#unknown = evaluated.resolved.desired.sandbox?.unknown ?? [];
    this.#bystanders = Object.entries(evaluated.resolved.desired.sandbox?.lostAccess ?? {})
      .filter(([, kinds]) => kinds.some((kind) => kind !== 'path'))
      .map(([name]) => name)
      .filter(
        (name) => !withDependencies(purpose.update.project, [name]).some((one) => purpose.subjects.includes(one)),
      );
    const update = { planned, copy: evaluated, subjects: purpose.subjects, leftOut };
    if (this.#earlierFault) {
      // With the new values, the copy has already tried the update.
      if (usesEarlierCopies && deployed?.hasNewValues && !hasPendingChange(evaluated))
        this.#isOwnFailure = await failsByItself(update, this.#earlierFault);
      if (this.#isOwnFailure) this.#step = 'start';
      if (!isUpdate || this.#isOwnFailure) throw this.#earlierFault;
      note?.('the version before the update does not come up on the copy; trying the update anyway');
      this.#gaps = [...this.#gaps, `the version before the update did not come up: ${this.#earlierFault.message}`];
    }

    const { desired } = evaluated.resolved;
    const databases = listDatabases(planned.stack).filter(({ service }) =>
      desired.services.some(({ name }) => name === service),
    );
    // A first request may write to the database, so it comes before the count.
    const answers = new AnswerWatch(isolated, planned, this.#options);
    this.#answers = answers;
    const owedMs = this.#readiness.hasCutShort ? ctx.deps.settings.settleMs : 0;
    await answers.askBefore(ctx, store.applied(this.#copy)!.desired, this.#earlierFault === null, owedMs);
    if (usesEarlierCopies) answers.preferEarlierCopies();
    await this.#tables.countBefore(isolated, store.applied(this.#copy)!.desired, databases, signal);

    note?.(`updating ${this.#copy} to ${this.#subject.revision.slice(0, 7)}`);
    this.#update = await updateCopy(isolated, evaluated, id, this.#options);
    for (const hook of this.#update.hooks) this.#run.addHook(hook);
    this.#step = this.#update.failure?.step ?? 'tables';
    // A failed hook's own output is in the result, but the reason may be in the log of the service that the hook
    // called.
    const fail = async (error: unknown): Promise<never> => {
      const log = error instanceof Fault && error.code === 'HOOK_FAILED' && (await readFailureLog(isolated, evaluated));
      if (log) this.#run.keepLog(log);
      throw error;
    };
    if (this.#update.failure) {
      const { fault } = this.#update.failure;
      this.#isOwnFailure = usesEarlierCopies && (await failsByItself(update, fault));
      this.#failedMigration = await findFailedMigration(update, fault);
      await fail(fault);
    }
    const isUpgrade = this.#update.downtimeMs !== undefined;
    await this.#tables.compare(isolated, desired, isUpgrade, signal);
    // An upgrade also carries over roles, rights and settings, which a server has even without a table.
    if (
      isUpgrade &&
      this.#data === 'absent' &&
      this.#members.length === 1 &&
      (await hasOnlyEmptyDatabases(ctx, member, signal))
    )
      this.#data = 'present';
    this.#step = 'test';
    const hasTests = await testCopy(isolated, this.#copy, this.#options, this.#run.addHook).catch(fail);

    this.#step = 'ask';
    const healthchecks = await listHealthchecks(isolated, desired);
    await answers.compare(evaluated, this.#bystanders).finally(() => {
      this.#evidence = { hasTests, healthchecks, answers: answers.answers };
    });
  }

  /**
   * Whether a new password, a new secret or a failed release may have broken the old version on the copy. Its failure
   * then excuses nothing, and earlier copies are the measure. `fault` is why the archived version did not come up.
   */
  #distrustsOldVersion(
    { name, applied, resolved }: EvaluatedStack,
    { manifest }: Member,
    fault: Fault | null,
  ): boolean {
    const { deps } = this.#ctx;
    const isLockedOut = REFUSED_LOGIN.test(String(fault?.data['log'] ?? ''));
    // The stack may never have been able to run in isolation.
    if (fault && !isLockedOut && deps.state.stack.answers.get(name) === null) return false;
    const change = findPasswordChange(applied?.desired, resolved.desired);
    if (change === 'likely' || (change === 'possible' && (isLockedOut || this.#subject.hasNewArchive))) return true;
    return this.#deployed?.hasNewValues || mayHoldFailedUpdate(deps, manifest);
  }

  async #checkData(planned: EvaluatedStack, neighbours: readonly Neighbour[], copies: Copies): Promise<void> {
    const ctx = this.#ctx;
    const { signal } = this.#options;
    const copied = this.#members.filter(({ stack }) => !copies.failures.has(stack));
    for (const neighbour of neighbours.filter(({ stack }) => !copied.some((member) => member.stack === stack))) {
      const absence = describeAbsence(neighbour, copies.failures.get(neighbour.stack));
      if (neighbour.use === 'needed') this.#missing.push(absence);
      else this.#taken = [...this.#taken, absence];
      if (neighbour.use === 'reachable') this.#absences.push(absence);
    }
    const shared = copies.evaluated.resolved.desired.volumes.filter(({ external }) => external);
    const { volumes: liveNames = {} } = copies.evaluated.resolved.desired.sandbox?.liveNames ?? {};
    const lends = ({ manifest }: Member, source?: string): boolean =>
      manifest.volumes.some(
        ({ name, payload }) =>
          payload !== null && name === (source ?? name) && shared.some(({ key }) => liveNames[key] === name),
      );
    const needed = copied.filter((member) => member.neighbour?.use !== 'reachable' || lends(member));
    const hasData = needed.some(({ manifest }) => holdsData(manifest));
    const hasGate = Boolean(findStackSafeguards(ctx.deps.state, planned.stack)?.rehearsal);
    for (const member of needed) {
      const isOwn = member === needed.at(-1);
      const { missing, filledSince, live } = await compareData(ctx, member, signal, isOwn ? planned : undefined);
      for (const { source, description } of missing)
        if (!copied.some((other) => lends(other, source))) this.#missing.push(description);
      // With a current archive, or a deploy that will take one and rehearse again, newly filled data is only noted as a
      // gap.
      if (this.#subject.isFresh?.(member.stack, member.manifest) ?? hasGate)
        this.#gaps = [...this.#gaps, ...filledSince];
      else if (hasData) this.#missing.push(...filledSince);
      if (this.#data === 'absent' || hasData) continue;
      const isEmpty = live === 'empty' || (isOwn && this.#subject.hasNewArchive);
      this.#data =
        live === 'none' || (isEmpty && (await hasOnlyEmptyArchives(ctx.deps, member.stack))) ? 'never' : 'absent';
    }
    const { hooks } = copies.evaluated.stack;
    if (copies.fault && hooks['pre_backup']?.length && hooks['post_restore']?.length)
      this.#missing.push(`the \`post_restore\` hooks, which may load a dump, did not finish: ${copies.fault.message}`);
  }

  #openContexts(vault: Vault): CopyContexts {
    const { deps } = this.#ctx;
    const hostBlobs = new Map<string, Uint8Array>();
    const { source: revisions = deps.source } = this.#subject;
    const source = new ArchiveSource(deps, requireArchiveTools(deps).archives.store, (oid, maxBytes) =>
      hostBlobs.has(oid) ? Promise.resolve(hostBlobs.get(oid)!) : revisions.blob(oid, maxBytes),
    );
    const isolated = createIsolatedContext(this.#ctx, { vault, source });
    isolated.readiness = this.#readiness;
    return { live: { ...deps, source }, isolated, hostBlobs };
  }

  /** Updates the copy from the archived version to the deployed one, because the real update will start from there. */
  async #catchUp(
    contexts: CopyContexts,
    member: Member,
    planned: EvaluatedStack,
    reloaded: ReloadedVersion | null,
    purpose: CopyPurpose,
  ): Promise<void> {
    const { applied, index, health } = planned;
    const { signal, note } = this.#options;
    // Without a pending change, the way from the archive to the deployed version is the update to rehearse.
    if (!applied || !hasPendingChange(planned)) return;
    const { revision, images } = member.manifest;
    const pins = readAppliedImages(applied, index);
    const hasSameImages = images.every(({ service, imageId }) => imageId === (pins[service]?.id ?? null));
    if (hasSameImages && revision?.commit === applied.revision) return;
    // If the update brings nothing but new values, the copy would get them here and leave nothing to compare.
    if (reloaded?.hasNewValues && reloaded.resolved.desired.digest === planned.resolved.desired.digest) return;
    const deployed = reloaded ?? (await loadDeployedSubject(this.#ctx, applied, signal));
    const evaluated = await planCopyUpdate(contexts, member, deployed, pins, signal);
    if (evaluated.diff.changes.length === 0) return;
    note?.(`updating ${this.#copy} to the deployed ${applied.revision.slice(0, 7)}`);
    const { id } = this.#run.record;
    const started = await startCopy(contexts.isolated, evaluated, {
      manifest: member.manifest,
      purpose,
      evaluate: (leftOut) => planCopyUpdate(contexts, member, deployed, pins, signal, leftOut),
      deploy: async (version) => {
        const { failure } = await updateCopy(contexts.isolated, version, id, this.#options);
        await recordAnonymousVolumes(this.#ctx, id);
        return failure?.fault ?? null;
      },
    });
    // If both the archived and the live version work, the copy has failed in getting from one to the other.
    if (started.fault && !this.#earlierFault && health.state !== 'failed' && !reloaded?.hasNewValues)
      throw started.fault;
    if (started.fault) acceptBrokenCopy(contexts.isolated, started.evaluated, started.fault);
    this.#earlierFault = started.fault;
  }

  /** `error` is what `run` threw, or null. Call this while the copy still exists. */
  async conclude(error: unknown): Promise<Pick<StoredRehearsal, 'result' | 'key'>> {
    const { clock, redact } = this.#ctx.deps;
    const fault = error === null ? null : toFault(error);
    const verdict = await this.#judge(fault);
    const { startedAtMs, stack, revision } = this.#run.record;
    const madeAtMs = this.#members.at(-1)?.manifest.madeAtMs;
    const { output = this.#answers?.newErrors ?? [], log = output, healthCheck } = fault?.data ?? {};
    const lines = [log, typeof healthCheck === 'string' ? healthCheck.split('\n') : []].flat();
    // The name of the copy means nothing to the reader, who has to fix the stack.
    const named = verdict.message
      .replaceAll(` of ${this.#copy} `, ' ')
      .replaceAll(`upgrade ${this.#copy} `, `upgrade ${stack} `);
    const mayLackFiles = fault && !isCircumstance(fault.code) && !STEPS_WITHOUT_DATA.includes(this.#step);
    const hint = mayLackFiles ? mentionBulkData(this.#members.flatMap(({ bulk = [] }) => bulk)) : '';
    // The summary of a failure already names its step, so the step is dropped from the message.
    const message = redact((verdict.outcome === 'failed' ? named.replace(`${this.#step} failed: `, '') : named) + hint);
    const result: Rehearsal = {
      stack,
      revision,
      ...verdict,
      message,
      step: fault ? this.#step : null,
      log: lines.map((line) => redact(String(line))),
      archive: this.#archive,
      archiveAgeMs: madeAtMs === undefined ? null : Math.max(0, startedAtMs - madeAtMs),
      migrations: this.#update?.migrations ?? [],
      updateMs: this.#update?.durationMs ?? null,
      ...(this.#update?.downtimeMs !== undefined && { downtimeMs: this.#update.downtimeMs }),
      notExercised: [
        ...new Set([...this.#gaps, ...this.#taken, ...this.#tables.gaps, ...(this.#answers?.gaps ?? [])].map(redact)),
      ],
      ...(this.#evidence && { evidence: this.#evidence }),
      ...(this.#tables.lost.length > 0 && { lostTables: this.#tables.lost.map(redact) }),
      ...(!fault && this.#missing.length === 0 && this.#data === 'never' && { neverHadData: true as const }),
      atMs: clock.nowMs(),
      durationMs: clock.nowMs() - startedAtMs,
    };
    // The update has pulled the images that were missing when it was planned.
    const isReusable = this.#planned !== null && this.#update !== null && verdict.outcome !== 'inconclusive';
    const index = isReusable ? await this.#ctx.observer.observe('known').catch(ignoreFault) : null;
    return { result, key: index && computeRehearsalKey(this.#planned!, this.#members, index) };
  }

  async #judge(fault: Fault | null): Promise<Pick<Rehearsal, 'outcome' | 'code' | 'message'>> {
    const undecided = (message: string, code: string = fault?.code ?? '') =>
      ({ outcome: 'inconclusive', code, message }) as const;
    const lack = this.#missing.length > 0 ? `the copy lacks data: ${this.#missing.join('; ')}` : null;
    if (!fault) {
      if (lack) return undecided(lack, 'REHEARSAL_NO_DATA');
      if (this.#data === 'present' && this.#clients.length > 0)
        return undecided(
          `the update was tried without services that depend on it: ${this.#clients.join(', ')}. ${explainIsolation(this.#taken)}`,
          'REHEARSAL_INCONCLUSIVE',
        );
      if (this.#data === 'present' && this.#unknown.length > 0)
        return undecided(
          `the update was tried without settings that this version of Windlass does not know: ${this.#unknown.join('; ')}`,
          'REHEARSAL_INCONCLUSIVE',
        );
      const bulk = this.#members.flatMap(({ bulk = [] }) => bulk.map(({ label }) => label));
      const limit = bulk.length > 0 ? ` without most files of ${bulk.join(', ')}` : '';
      if (this.#data === 'present')
        return {
          outcome: 'passed',
          code: '',
          message: `on a copy of the data${limit}, ${summarizeEvidence(this.#evidence!)}`,
        };
      const why =
        this.#data === 'never'
          ? 'the stack has never had any to back up'
          : `the archive is empty; check the data, and run \`windlass backup ${this.#subject.stack}\``;
      return undecided(`the update had no data to run on: ${why}`, 'REHEARSAL_NO_DATA');
    }
    if (isCircumstance(fault.code) || isPassingFailure(fault)) return undecided(fault.message);
    if (await this.#hasHitMemoryLimit())
      return undecided(
        `the copy needs more than ${formatSize(this.#limits.memoryBytes)} of memory; raise \`rehearsals.memory\` in windlass.yaml`,
      );
    const excuse = this.#findExcuse(fault) ?? (await this.#explainCutOff(fault));
    if (excuse instanceof Fault) return undecided(`${fault.message}; ${excuse.message}`, excuse.code);
    if (lack && !STEPS_WITHOUT_DATA.includes(this.#step))
      return undecided(`${fault.message}, but ${lack}`, excuse === null ? 'REHEARSAL_FAILED' : fault.code);
    return excuse === null ? { outcome: 'failed', code: fault.code, message: fault.message } : undecided(excuse);
  }

  /** Says why the update may not be to blame for the error, or returns null. */
  #findExcuse(fault: Fault): string | null {
    const migration = this.#failedMigration;
    if (!STEPS_WITHOUT_DATA.includes(this.#step) && !this.#isOwnFailure) {
      // The version before fails on data that a failed release has migrated, so there its failure says nothing of the isolation.
      const isExplained = this.#members.some(
        ({ stack, manifest }) => stack === this.#subject.stack && followsFailedRelease(this.#ctx.deps, manifest),
      );
      const mayShareCause = !migration || migration.missesNetwork || (migration.lacks.length > 0 && !isExplained);
      if (this.#earlierFault && mayShareCause && !STEPS_AFTER_START.includes(this.#step))
        return `neither the update nor the version before it comes up: ${fault.message}. ${explainIsolation(this.#taken)}`;
      if (
        migration &&
        mayShareCause &&
        this.#skippedOneShots.includes(findFailedOneShotName(fault) ?? String(fault.data['service']))
      )
        return `${fault.message}, as it did before the update. ${explainIsolation(this.#taken)}`;
      // A proxy passes on the error of an application that it does not name in `depends_on`.
      const hasBadPage = this.#evidence?.answers.some(({ verdict, after }) => verdict === 'failed' && after !== null);
      if (this.#bystanders.includes(String(fault.data['service'])) && !hasBadPage)
        return `${fault.message}, but the update does not change it. ${explainIsolation(this.#taken)}`;
    }
    const preparation = PREPARATIONS[this.#step];
    if (preparation !== undefined) return preparation + fault.message;
    const newAccess = this.#newAccess.filter((access) => !migration?.unrelated.includes(access));
    if (newAccess.length > 0)
      return `the update may need what no copy gets: ${fault.message}. ${explainIsolation(newAccess)}`;
    return null;
  }

  /**
   * Returns null unless the update has failed for lack of a host that the live stack would find. Returns a Fault if a
   * passing failure leaves that open.
   */
  async #explainCutOff(fault: Fault): Promise<string | Fault | null> {
    const [planned, deployed] = [this.#planned, this.#deployed];
    if (!planned || !deployed || STEPS_WITHOUT_DATA.includes(this.#step)) return null;
    const copies = this.#members.map(({ stack }) => toCopyName(this.#ctx, stack));
    const hosts = await findMissedHosts(this.#ctx, { planned, deployed, copies }, fault).catch((error: unknown) =>
      error instanceof Fault && isPassingFailure(error) ? error : ignoreUnresolved(error),
    );
    if (hosts instanceof Fault) return hosts;
    if (!hosts?.length) return null;
    const cause = `the update needs ${hosts.join(', ')}, which the isolated copy cannot reach: ${fault.message}`;
    return [cause, ...this.#absences].join('; ');
  }

  async #hasHitMemoryLimit(): Promise<boolean> {
    if (this.#members.length === 0) return false;
    const projects = this.#members.map(({ stack }) => getProjectName(toCopyName(this.#ctx, stack)));
    const index = await this.#ctx.observer.observe(projects).catch(ignoreFault);
    return projects
      .flatMap((project) => (index ? listProjectContainers(index, project) : []))
      .some(({ detail }) => detail?.oomKilled && detail.resources.memoryBytes === this.#limits.memoryBytes);
  }
}

function toFault(error: unknown): Fault {
  if (!(error instanceof InvalidStack)) return asFault(error, 'FILES_FAILED');
  const [{ place, summary } = { summary: error.message }] = error.diagnostics;
  return new Fault(
    'COMPOSE_INVALID',
    place ? `${place.file}${place.line > 0 ? `:${place.line}` : ''}: ${summary}` : summary,
  );
}

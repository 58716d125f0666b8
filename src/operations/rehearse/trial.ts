// The steps of one rehearsal, and the verdict on how they ended.

import { listDatabases } from '../../core/databases/declared.ts';
import { listProjectContainers } from '../../core/diff/containers.ts';
import { asFault, Fault, type FaultCode, ignoreFault } from '../../core/fault.ts';
import { readAppliedImages } from '../../core/images/pins.ts';
import { formatSize } from '../../core/size.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import { isOutageCode } from '../../core/status/fault-reason.ts';
import type { Rehearsal, RehearsalLimits } from '../../core/status/rehearsal.ts';
import type { Vault } from '../../ports/vault.ts';
import type { StoredRehearsal } from '../../state/records/rehearsal.ts';
import { ArchiveSource } from '../archive/archive-source.ts';
import { requireArchiveTools } from '../archive/read-archive.ts';
import type { OperationContext } from '../context.ts';
import type { RunRecorder } from '../guards/run-recorder.ts';
import { loadDeployedSubject } from '../hooks/load-revision.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import { recordAnonymousVolumes } from '../restore/drill/clean-up.ts';
import {
  type CopyOptions,
  createIsolatedContext,
  listMembers,
  type Member,
  restoreCopies,
  testCopy,
  toCopyName,
} from '../restore/drill/copies.ts';
import type { CopyContexts } from './copy-commit.ts';
import { explainMissingData, listGaps, listOmittedAccess } from './gaps.ts';
import { createRehearsalVault } from './live-secrets.ts';
import type { RehearsalSubject } from './plan-update.ts';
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

/** These come from the host or another system, whichever step meets them. */
const CIRCUMSTANCES: ReadonlySet<FaultCode> = new Set([
  'CANCELLED',
  'DISK_TIMEOUT',
  'FILES_FAILED',
  'HOST_FILE_UNREADABLE',
  'IMAGE_PULL_FAILED',
  'LOCK_HELD',
  'NOT_FOUND',
  'OVERLAY_UNAVAILABLE',
  'PLAN_STALE',
  'SECRET_STORE_FAILED',
  'USAGE',
]);

const isCircumstance = (code: FaultCode): boolean =>
  isOutageCode(code) || CIRCUMSTANCES.has(code) || /^(?:ARCHIVE|PAYLOAD|GIT|STATE|REHEARSAL)_/.test(code);

export class Trial {
  readonly #ctx: OperationContext;
  readonly #subject: RehearsalSubject;
  readonly #run: RunRecorder;
  readonly #limits: RehearsalLimits;
  readonly #options: CopyOptions;
  readonly #copy: string;
  readonly #tables = new TableWatch();
  #step = 'plan';
  #archive = '';
  #planned: EvaluatedStack | null = null;
  #members: readonly Member[] = [];
  #update: CopyUpdate | null = null;
  #gaps: readonly string[] = [];
  /** The host access that the update adds, and that the copy therefore lacks for the first time. */
  #newAccess: readonly string[] = [];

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
  }

  /** Throws whatever ends the rehearsal early. */
  async run(): Promise<void> {
    const ctx = this.#ctx;
    const { stack } = this.#subject;
    const { signal, note } = this.#options;
    const { id } = this.#run.record;
    const planned = await this.#subject.plan(signal);
    this.#planned = planned;

    this.#step = 'archive';
    this.#members = await listMembers(ctx.deps, stack, (archive) => (this.#archive = archive), planned.stack.integrate);
    const member = this.#members.at(-1)!;
    this.#gaps = listGaps(planned, member.manifest);

    this.#step = 'restore';
    const { vault, followLive } = createRehearsalVault(ctx.deps, stack, this.#copy);
    const contexts = this.#openContexts(vault);
    const { isolated } = contexts;
    const rehearsal = { memoryBytes: this.#limits.memoryBytes };
    await restoreCopies(ctx, isolated, { id, members: this.#members, rehearsal }, this.#options);
    await recordAnonymousVolumes(ctx, id);
    followLive();

    this.#step = 'catch-up';
    await this.#catchUp(contexts, member, planned);

    this.#step = 'isolate';
    const { store } = ctx.deps;
    const before = listOmittedAccess(await loadDeployedSubject(isolated, store.applied(this.#copy)!, signal));
    if (planned.applied) followVolumes(ctx, this.#copy, planned.applied.desired, planned.resolved.desired);
    const evaluated = await planCopyUpdate(contexts, member, planned, planned.images.pins, signal);
    const omitted = listOmittedAccess(evaluated);
    this.#newAccess = omitted.filter((access) => !before.includes(access));
    const isUpdate = evaluated.diff.changes.length > 0;
    this.#gaps = [
      ...(isUpdate ? [] : ['the archive already has this version, so nothing is updated']),
      ...this.#gaps,
      ...omitted,
    ];

    const { desired } = evaluated.resolved;
    const databases = listDatabases(planned.stack).filter(({ service }) =>
      desired.services.some(({ name }) => name === service),
    );
    await this.#tables.countBefore(isolated, store.applied(this.#copy)!.desired, databases, signal);

    note?.(`updating ${this.#copy} to ${this.#subject.revision.slice(0, 7)}`);
    this.#update = await updateCopy(isolated, evaluated, id, this.#options);
    for (const hook of this.#update.hooks) this.#run.addHook(hook);
    this.#step = this.#update.failure?.step ?? 'tables';
    if (this.#update.failure) throw this.#update.failure.fault;
    await this.#tables.compare(isolated, desired, this.#update.downtimeMs !== undefined, signal);
    this.#step = 'test';
    await testCopy(isolated, this.#copy, this.#options, this.#run.addHook);
  }

  #openContexts(vault: Vault): CopyContexts {
    const { deps } = this.#ctx;
    const hostBlobs = new Map<string, Uint8Array>();
    const { source: revisions = deps.source } = this.#subject;
    const source = new ArchiveSource(deps, requireArchiveTools(deps).archives.store, (oid, maxBytes) =>
      hostBlobs.has(oid) ? Promise.resolve(hostBlobs.get(oid)!) : revisions.blob(oid, maxBytes),
    );
    return { live: { ...deps, source }, isolated: createIsolatedContext(this.#ctx, { vault, source }), hostBlobs };
  }

  /** The real update starts from the deployed version, which is newer than an archive that was taken before it. */
  async #catchUp(contexts: CopyContexts, member: Member, { applied, diff, index }: EvaluatedStack): Promise<void> {
    const { signal, note } = this.#options;
    // Without a pending change, the way from the archive to the deployed version is the update to rehearse.
    if (!applied || diff.situation === 'same' || diff.situation === 'drift') return;
    const { revision, images } = member.manifest;
    const pins = readAppliedImages(applied, index);
    const hasSameImages = images.every(({ service, imageId }) => imageId === (pins[service]?.id ?? null));
    if (hasSameImages && revision?.commit === applied.revision) return;
    const deployed = await loadDeployedSubject(this.#ctx, applied, signal);
    const evaluated = await planCopyUpdate(contexts, member, deployed, pins, signal);
    if (evaluated.diff.changes.length === 0) return;
    note?.(`updating ${this.#copy} to the deployed ${applied.revision.slice(0, 7)}`);
    const { failure } = await updateCopy(contexts.isolated, evaluated, this.#run.record.id, this.#options);
    if (failure) throw failure.fault;
    await recordAnonymousVolumes(this.#ctx, this.#run.record.id);
  }

  /** `error` is what `run` threw, or null. Call this while the copy still exists. */
  async conclude(error: unknown): Promise<Pick<StoredRehearsal, 'result' | 'key'>> {
    const { clock, redact } = this.#ctx.deps;
    const fault = error === null ? null : toFault(error);
    const verdict = await this.#judge(fault);
    const { startedAtMs, stack, revision } = this.#run.record;
    const madeAtMs = this.#members.at(-1)?.manifest.madeAtMs;
    const { output = [], log = output, healthCheck } = fault?.data ?? {};
    const lines = [log, typeof healthCheck === 'string' ? healthCheck.split('\n') : []].flat();
    // The name of the copy means nothing to the reader, who has to fix the stack.
    const named = verdict.message
      .replaceAll(` of ${this.#copy} `, ' ')
      .replaceAll(`upgrade ${this.#copy} `, `upgrade ${stack} `);
    // The summary of a failure names its step.
    const message = redact(verdict.outcome === 'failed' ? named.replace(`${this.#step} failed: `, '') : named);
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
      notExercised: [...new Set([...this.#gaps, ...this.#tables.gaps].map(redact))],
      ...(this.#tables.lost.length > 0 && { lostTables: this.#tables.lost.map(redact) }),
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
    if (!fault) {
      const missing = this.#members.map(({ manifest }) => explainMissingData(manifest));
      return missing.includes(null)
        ? { outcome: 'passed', code: '', message: 'the update works on a copy of the data' }
        : undecided(`the update had no data to run on: ${missing.at(-1)}`, 'REHEARSAL_NO_DATA');
    }
    if (isCircumstance(fault.code)) return undecided(fault.message);
    if (await this.#hasHitMemoryLimit())
      return undecided(
        `the copy needs more than ${formatSize(this.#limits.memoryBytes)} of memory; raise \`rehearsals.memory\` in windlass.yaml`,
      );
    const preparation = PREPARATIONS[this.#step];
    if (preparation !== undefined) return undecided(preparation + fault.message);
    if (this.#newAccess.length > 0)
      return undecided(`the update may need what no copy gets (${this.#newAccess.join('; ')}): ${fault.message}`);
    return { outcome: 'failed', code: fault.code, message: fault.message };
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

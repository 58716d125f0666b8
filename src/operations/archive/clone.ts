// Runs a clone or move: restores a stack under a new name, from the requested archive or from a fresh backup.

import { anonymousMounts } from '../../core/diff/containers.ts';
import { asFault, Fault } from '../../core/fault.ts';
import { operationPhases } from '../../core/hook/situation.ts';
import { parseDocument } from '../../core/spec/document.ts';
import type { LoadedFleet, LoadedStack } from '../../core/spec/loaded.ts';
import type { Clone } from '../../core/spec/request.ts';
import type { Applied, Hold } from '../../core/state/applied.ts';
import { canonicalJson, sha256 } from '../../engine/digest.ts';
import { deployedSubject, stackAt } from '../hook-subject.ts';
import { withHooks } from '../hooks/run-phase.ts';
import type { House } from '../house.ts';
import { type HeldLeases, holdLeases } from '../leases.ts';
import { movedHold, movingHold } from '../request-holds.ts';
import { isOfVault } from '../resolve/cache.ts';
import { FILE_BYTES } from '../resolve/paths.ts';
import { uninstall } from '../uninstall.ts';
import type { Workbench } from '../workbench.ts';
import { madeCommit } from './archive-source.ts';
import { around } from './around.ts';
import { allStopped } from './backup.ts';
import { anonymousWords } from './data-holders.ts';
import { isElsewhere, isInMemory } from './discards.ts';
import { containersOf } from './generations.ts';
import { portsOver, refuseBarePorts } from './made-stack.ts';
import {
  liveFleet,
  planRestore,
  type RestorePlan,
  type RestoreRequest,
  restoreDigest,
  toolsOf,
} from './plan-restore.ts';
import { hasStarted, leaveAtRest, movedBy, rest, wake } from './quiesce.ts';
import { type RestoreOptions, unfinishedRestores } from './restore.ts';
import { isPassing, restoreToEnd } from './restore-to-end.ts';
import { sharedData } from './shared-data.ts';

export type CloneRequest = Pick<
  Clone,
  'stack' | 'archive' | 'node' | 'vars' | 'ports' | 'integrate' | 'skipIntegration'
> & { readonly kind: 'Clone' | 'Move'; readonly target?: string; readonly secrets?: Clone['secrets'] };

/** The plan is stored and hashed, so its properties must not change. It contains no secrets. */
export interface ClonePlan {
  readonly operation: 'clone' | 'move';
  readonly stack: string;
  readonly target: string;
  /** Null means that the live stack is backed up as part of the operation. */
  readonly archive: string | null;
  readonly secrets: 'copy' | 'mint';
  readonly overrides: Omit<RestoreRequest, 'stack' | 'target' | 'archive' | 'secrets' | 'safety' | 'then'>;
  /** The digest of the deployed source stack, or null if it is not deployed. */
  readonly live: string | null;
  /** Null until there is an archive to plan from. */
  readonly restore: RestorePlan | null;
  /** The plan's description for display. It is excluded from the digest. */
  readonly lines: readonly string[];
}

export type ClonePlanned =
  | { readonly kind: 'plan'; readonly plan: ClonePlan }
  /** The request is valid but cannot run yet. */
  | { readonly kind: 'wait'; readonly why: string };

export const cloneDigest = ({ lines: _lines, restore: restorePlan, ...content }: ClonePlan): string =>
  sha256(canonicalJson({ ...content, restore: restorePlan && restoreDigest(restorePlan) }));

/** Plans a clone or move without changing any stack. Throws a Fault if the request cannot run. */
export async function planClone(ctx: Workbench, request: CloneRequest, signal: AbortSignal): Promise<ClonePlanned> {
  const { house: deps } = ctx;
  const { store } = deps;
  const { payloads } = toolsOf(deps);
  const wait = (why: string): ClonePlanned => ({ kind: 'wait', why });
  const operation = request.kind === 'Move' ? 'move' : 'clone';
  const { stack, target, archive = null, vars, integrate, skipIntegration } = request;
  if (request.node !== undefined && request.node !== 'local')
    return wait(`this version does not support a ${operation} to node ${request.node}`);
  if (target === undefined || target === stack)
    return wait(`cannot ${operation} ${stack} without a new name: set \`target\``);
  const owner = await takenBy(ctx, target);
  if (owner !== null) return wait(`the name ${target} is already used by ${owner}`);
  const applied = store.applied(stack);
  if (!applied && (archive === null || operation === 'move'))
    return wait(`stack ${stack} is not deployed${archive === null ? ', and the request names no archive' : ''}`);
  if (operation === 'move') {
    const consumer = await findConsumer(ctx, stack);
    if (consumer !== null)
      return wait(`stack ${consumer} integrates ${stack}: remove that integration before the move`);
    for (const container of await containersOf(ctx, stack)) {
      const [path] = anonymousMounts(container);
      if (path)
        return wait(
          `${anonymousWords(container.service, path)} would not be moved: first copy its data to a named volume, then mount that volume in git`,
        );
    }
    for (const { name, external } of applied?.desired.volumes ?? []) {
      const volume = external ? null : await payloads.inspectVolume(name, signal);
      if (volume && isElsewhere(volume) && !isInMemory(volume))
        return wait(
          `volume ${name} is stored outside Docker and would be copied to the local disk: declare it external to leave it in place`,
        );
    }
  } else if (applied) {
    // A clone's hooks act on its providers, so they would set the clone's new passwords in the original's database.
    for (const [plug, provider] of Object.entries((await stackAt(ctx, applied.revision, stack)).stack.integrate))
      if (integrate?.[plug] === undefined && !skipIntegration?.includes(plug))
        return wait(
          `${target} would use the data that ${stack} stores in ${provider}: clone ${provider} first and create a new request with --integrate ${plug}=ITS-CLONE, or use ${plug}=${provider} to share the data`,
        );
  }
  // A move keeps the source's current ports, even if the requested archive is older.
  const currentPorts = operation === 'move' && applied ? madeCommit(store, applied.revision)?.ports : undefined;
  const ports = currentPorts || request.ports ? portsOver(currentPorts, request.ports) : undefined;
  const overrides = {
    ...(vars ? { vars } : {}),
    ...(ports ? { ports } : {}),
    ...(integrate ? { integrate } : {}),
    ...(skipIntegration ? { skipIntegration } : {}),
  };
  const secrets = operation === 'move' ? 'copy' : (request.secrets ?? 'mint');
  let restorePlan: RestorePlan | null = null;
  if (archive !== null) {
    // The source and target of a move never run at the same time, so the target can reuse the source's ports.
    const stopped = operation === 'move' && applied ? [applied] : [];
    const restoreRequest = { ...overrides, stack, target, archive, secrets };
    const result = await planRestore(ctx, restoreRequest, signal, undefined, stopped);
    if (result.kind === 'wait') return result;
    restorePlan = result.plan;
  } else {
    if (isOfVault(deps, stack)) await deps.vault?.check();
    // Check for conflicts now. The restore planner would only find them after the backup has been taken.
    refuseBarePorts(
      ports,
      (service) => applied?.desired.services.find(({ name }) => name === service)?.ports.length === 1,
    );
    const running = operation === 'move' ? null : applied;
    const port = running?.desired.services
      .filter(({ name, replicas }) => replicas > 0 && !Object.hasOwn(ports ?? {}, name))
      .flatMap((service) =>
        service.ports.filter((mapping) => mapping.published > 0).map((mapping) => ({ service, mapping })),
      )[0];
    if (port)
      return wait(
        `port ${port.mapping.published} of service ${port.service.name} is already published by ${stack}: set other \`ports\` for the clone`,
      );
    // Overridden variables may change the mounts. The restore planner checks that case once the archive exists.
    if (running && !vars) {
      const shared = await sharedData(ctx, stack, (await deployedSubject(ctx, running, signal)).resolved, signal);
      if (shared !== null) return wait(shared);
    }
    const fixed = applied ? await findFixedContainerName(ctx, applied) : null;
    if (fixed !== null)
      return wait(
        `service ${fixed.name} has the fixed container_name ${fixed.containerName}, which ${stack} still uses ${operation === 'move' ? `until ${target} is ready` : 'while the clone runs'}: remove it from ${stack} first`,
      );
  }
  const plan: ClonePlan = {
    operation,
    stack,
    target,
    archive,
    secrets,
    overrides,
    live: applied?.desired.digest ?? null,
    restore: restorePlan,
    lines: [],
  };
  const declared = operation === 'move' ? (await liveFleet(ctx))?.fleet.stacks.get(stack) : undefined;
  return { kind: 'plan', plan: { ...plan, lines: describeClonePlan(plan, declared) } };
}

/** `declared` is the source stack of a move, if git declares it. */
function describeClonePlan(
  { operation, stack, target, archive, secrets, restore: restorePlan }: ClonePlan,
  declared: LoadedStack | undefined,
): readonly string[] {
  return [
    `${operation} ${stack} to ${target}`,
    ...(operation === 'move'
      ? [
          archive === null
            ? `${stack} is stopped and all its volumes are archived, except the paths in \`backup.exclude\`; it stays stopped while ${target} is created from that archive`
            : `${stack} is stopped and ${target} is created from the requested archive; newer data remains only in the volumes of ${stack}`,
          `if ${target} does not become ready, ${stack} is restarted unchanged`,
        ]
      : archive === null
        ? [`${stack} is backed up first, and ${target} is created from that archive; ${stack} stays deployed`]
        : []),
    secrets === 'copy'
      ? `the secrets of ${stack} are copied`
      : `the secrets of ${stack} are not copied: generated secrets get new values, and data rebuilt from a dump uses them; copied volumes keep any old secret stored inside them, such as a database password; env and secret files are copied unchanged`,
    ...(restorePlan?.lines ?? []),
    ...(operation === 'move'
      ? [
          `once ${target} is ready, ${stack} is uninstalled and held; its volumes stay and are listed as orphaned`,
          ...(declared === undefined
            ? []
            : [
                `git still declares ${stack}: run ${formatGitRemove(declared)} after the move, or the next change to it redeploys ${stack} on its old volumes alongside ${target}`,
              ]),
        ]
      : []),
  ];
}

/**
 * Finds a service with a literal `container_name`, which would collide under any stack name. The restore planner checks
 * interpolated names once the archive exists.
 */
async function findFixedContainerName(ctx: Workbench, { stack, revision, desired }: Applied) {
  const fixed = desired.services.filter(({ replicas, containerName }) => replicas > 0 && containerName !== null);
  if (fixed.length === 0) return null;
  const { layout, files } = (await stackAt(ctx, revision, stack)).stack;
  const texts = layout.kind === 'app' ? [layout.app.template.text] : [];
  for (const path of layout.kind === 'compose' ? layout.files : []) {
    const file = files.find((candidate) => candidate.path === path);
    if (file) texts.push(Buffer.from(await ctx.house.source.blob(file.oid, FILE_BYTES)).toString('utf8'));
  }
  const documents = texts.map(
    (text) =>
      parseDocument('compose.yaml', text).parsed?.value as
        | { readonly services?: Readonly<Record<string, { readonly container_name?: unknown } | null>> | null }
        | null
        | undefined,
  );
  return (
    fixed.find(({ name, containerName }) =>
      documents.some((file) => file?.services?.[name]?.container_name === containerName),
    ) ?? null
  );
}

/**
 * Describes what already uses a stack name, or returns null. Leftover volumes count, since the new stack would mount
 * them.
 */
export async function takenBy(ctx: Workbench, target: string): Promise<string | null> {
  const { store } = ctx.house;
  if (store.applied(target)) return 'a deployed stack';
  if (store.attempt(target)) return 'an unfinished deploy';
  const { observed } = await ctx.look.fresh('known');
  const container = observed.containers.find((container) => container.project === target);
  if (container) return `container ${container.name}`;
  const volume = observed.volumes.find((candidate) => candidate.project === target);
  return volume ? `volume ${volume.name}` : null;
}

/** Finds a declared or deployed stack that integrates the provider. */
async function findConsumer(ctx: Workbench, provider: string): Promise<string | null> {
  const uses = (consumer: { readonly integrate: Readonly<Record<string, string>> } | undefined): boolean =>
    consumer !== undefined && Object.values(consumer.integrate).includes(provider);
  const live = await liveFleet(ctx);
  for (const consumer of live?.fleet.stacks.values() ?? []) if (uses(consumer)) return consumer.name;
  for (const { stack, revision } of ctx.house.store.allApplied())
    if (stack !== provider && uses((await ctx.reader.read(revision)).fleet.stacks.get(stack))) return stack;
  return null;
}

/** The progress of a clone or move, stored as `clone/<id>`. */
export interface CloneRecord {
  readonly id: string;
  readonly startedAtMs: number;
  readonly endedAtMs: number;
  /** When the backup started, or null if it has not. */
  readonly backupAtMs: number | null;
  readonly archive: string | null;
  readonly restore: RestorePlan | null;
  readonly phases: readonly string[];
  /** The hold that the source had before the move. */
  readonly holdBefore?: Hold | null;
  /** When the target of a move became ready. The source is never restarted after this point. */
  readonly switchedAtMs?: number;
  /** Why the move failed. Once this is set, a resumed move only restarts the source. */
  readonly failed?: { readonly code: string; readonly message: string };
  /** The state of a move's source stack, for display. */
  readonly source?: { readonly stack: string; readonly state: string };
}

export interface CloneOptions extends RestoreOptions {
  readonly id: string;
  /**
   * Takes a regular backup, with hooks, and returns the archive ID. With `move`, the stack stays stopped afterwards.
   */
  readonly archiveLive: (stack: string, move?: string) => Promise<string>;
}

const cloneKey = (id: string): string => `clone/${id}`;

export const cloneRecord = (deps: Pick<House, 'store'>, id: string): CloneRecord | null =>
  (deps.store.value(cloneKey(id)) as CloneRecord | undefined) ?? null;

/**
 * Runs the plan and returns a summary. A second call with the same `id` resumes it. If the target does not become
 * ready, it is removed, the source returns to its previous state, and the error is thrown.
 */
export async function clone(ctx: Workbench, plan: ClonePlan, options: CloneOptions): Promise<string> {
  const { store, clock } = ctx.house;
  const { id } = options;
  const { stack, target, operation } = plan;
  let record: CloneRecord = cloneRecord(ctx.house, id) ?? {
    id,
    startedAtMs: clock.nowMs(),
    endedAtMs: 0,
    backupAtMs: null,
    archive: plan.archive,
    restore: plan.restore,
    phases: [],
  };
  const save = (change: Partial<CloneRecord>): void => {
    record = { ...record, ...change };
    store.putValue(cloneKey(id), record);
  };
  save({});
  if (record.endedAtMs === 0) {
    const completedPhases = {
      has: (phase: string) => record.phases.includes(phase),
      add: (phase: string) => save({ phases: [...record.phases, phase] }),
    };
    const { startedAtMs } = record;
    const ensureArchive = async (move?: string): Promise<void> => {
      if (record.archive !== null) return;
      // A move can reuse an earlier backup only if the source has stayed stopped since then.
      const canReuse = record.backupAtMs !== null && (move === undefined || movedBy(ctx, stack) === move);
      const existing = canReuse ? await findBackupSince(ctx.house, stack, record.backupAtMs ?? 0) : null;
      if (existing === null) save({ backupAtMs: clock.nowMs() });
      save({ archive: existing ?? (await options.archiveLive(stack, move)) });
    };
    const restoreTarget = async (): Promise<void> => {
      // The clone record protects the archive from retention until the restore pins it.
      if (record.restore === null)
        save({ restore: await planTargetRestore(ctx, plan, record.archive ?? '', options.signal) });
      if (record.restore === null) throw new Error('the clone has no restore plan');
      await restoreToEnd(ctx, record.restore, { ...options, id: `${id}-${target}` });
    };
    await around(
      ctx,
      operation,
      { from: stack, to: target },
      { ...options, startedAtMs, memory: completedPhases },
      async () => {
        if (operation === 'move')
          await moveStack(ctx, plan, {
            ...options,
            record: () => record,
            save,
            archived: ensureArchive,
            restored: restoreTarget,
          });
        else {
          await ensureArchive();
          await restoreTarget();
        }
      },
    );
    save({ endedAtMs: clock.nowMs() });
  }
  const from = `from archive ${(record.archive ?? '').slice(0, 12)}`;
  return operation === 'move'
    ? `moved ${stack} to ${target} ${from}; its old volumes are orphaned`
    : `${target} is a clone of ${stack} ${from}`;
}

/** Finds a backup taken since `sinceMs`, so that a resumed operation does not repeat it. */
async function findBackupSince({ archives }: House, stack: string, sinceMs: number): Promise<string | null> {
  for (const listed of (await archives?.store.list()) ?? [])
    if (
      listed.kind === 'archive' &&
      listed.stack === stack &&
      listed.purpose === 'backup' &&
      listed.madeAtMs >= sinceMs
    )
      return listed.id;
  return null;
}

async function planTargetRestore(
  ctx: Workbench,
  { stack, target, secrets, overrides }: ClonePlan,
  archive: string,
  signal: AbortSignal,
): Promise<RestorePlan> {
  const owner = await takenBy(ctx, target);
  if (owner !== null) throw new Fault('PLAN_STALE', `the name ${target} is now used by ${owner}`);
  const result = await planRestore(ctx, { ...overrides, stack, target, archive, secrets }, signal);
  if (result.kind === 'wait') throw new Fault('PLAN_STALE', `cannot create ${target}: ${result.why}`);
  return result.plan;
}

interface MoveContext extends CloneOptions {
  readonly record: () => CloneRecord;
  readonly save: (change: Partial<CloneRecord>) => void;
  readonly archived: (move: string) => Promise<void>;
  readonly restored: () => Promise<void>;
}

const getCurrentHold = ({ store }: House, stack: string): Hold | null =>
  store.holds(stack).find((hold) => hold.kind === 'held' && hold.service === '') ?? null;

async function moveStack(ctx: Workbench, plan: ClonePlan, move: MoveContext): Promise<void> {
  const { house: deps } = ctx;
  const { store, clock } = deps;
  const { id, signal, record, save } = move;
  const { stack, target } = plan;
  if (record().switchedAtMs === undefined) {
    if (record().holdBefore === undefined) save({ holdBefore: getCurrentHold(deps, stack) });
    // The hold keeps deploys and drift repair from starting the source.
    if (record().failed === undefined) store.putHold(stack, movingHold(target, id, clock.nowMs()));
    let leases: HeldLeases | null = null;
    const lease = () => holdLeases(deps, [stack], undefined, { first: true });
    try {
      const { failed } = record();
      for (let attempt = 1; leases === null; attempt++) {
        if (failed === undefined) {
          if (plan.archive === null && record().backupAtMs !== null && (await isBackupStale(ctx, plan)))
            save({ archive: null, backupAtMs: null, restore: null });
          await move.archived(id);
        }
        leases = lease();
        // The lease blocks other operations from here on. If Docker restarted the source earlier, the archive is stale.
        if (failed !== undefined || plan.archive !== null || movedBy(ctx, stack) !== id) break;
        if (!(await isBackupStale(ctx, plan))) break;
        leases.release();
        leases = null;
        if (attempt === MAX_BACKUP_ATTEMPTS)
          throw new Fault(
            'PAYLOAD_CHANGED',
            `cannot move ${stack}: its containers restarted during every backup attempt`,
          );
      }
      if (failed !== undefined) throw new Fault(failed.code as Fault['code'], failed.message);
      await stopSource(ctx, stack, id, signal);
      save({ source: { stack, state: `stopped until ${target} is ready` } });
      await move.restored();
      if (!store.applied(target) || store.attempt(target))
        throw new Fault('RESTORE_FAILED', `cannot complete the move of ${stack}: ${target} is not ready`);
      save({ switchedAtMs: clock.nowMs() });
    } catch (error) {
      const fault = asFault(error, 'RESTORE_FAILED');
      // The move will be resumed. Keep the source stopped so that the archive stays current.
      if (signal.aborted || isPassing(fault.code) || fault.code === 'LOCK_HELD') throw fault;
      save({ failed: { code: fault.code, message: deps.redact(fault.message) } });
      await restartSource(ctx, plan, move);
      throw fault;
    } finally {
      leases?.release();
    }
  }
  await retireSource(ctx, plan, move);
}

/** The maximum number of backups of a source whose containers keep restarting. */
const MAX_BACKUP_ATTEMPTS = 3;

/**
 * Returns true if the source may have written data since its backup. Returns false once the target's restore has
 * started, because it is too late to include that data.
 */
async function isBackupStale(ctx: Workbench, { stack, target }: ClonePlan): Promise<boolean> {
  const { store } = ctx.house;
  const applied = store.applied(stack);
  if (!applied || store.applied(target)) return false;
  if (unfinishedRestores(ctx.house).some((record) => record.plan.target === target)) return false;
  return hasStarted(ctx, stack, applied.project, new Set(applied.desired.services.map(({ name }) => name)));
}

/** Stops every service, including any that was started after the backup. */
async function stopSource(ctx: Workbench, stack: string, move: string, signal: AbortSignal): Promise<void> {
  const applied = ctx.house.store.applied(stack);
  if (!applied) throw new Fault('PLAN_STALE', `stack ${stack} is no longer deployed`);
  await rest(ctx, stack, applied.project, allStopped(applied.desired), signal, move);
}

/**
 * Restarts the source of a failed move. Containers that fail to start stay recorded as quiesced and are retried later.
 */
async function restartSource(ctx: Workbench, { stack, archive }: ClonePlan, move: MoveContext): Promise<void> {
  const { house: deps } = ctx;
  const { id, record, save, note = () => {} } = move;
  const { signal } = new AbortController();
  let state = 'restarted unchanged';
  try {
    await wake(ctx, stack, signal, id);
  } catch (error) {
    state = `is still stopped because its restart failed: ${deps.redact(asFault(error, 'ENGINE_REFUSED').message)}`;
    note(`${stack} ${state}`);
  }
  const applied = deps.store.applied(stack);
  // The move's backup skipped the post-backup hooks, which need running services.
  if (applied && archive === null && record().archive !== null)
    try {
      const { before } = operationPhases('backup');
      const completed = { has: (phase: string) => before.some((prePhase) => prePhase === phase), add() {} };
      const subject = { ...(await deployedSubject(ctx, applied, signal)), runs: 'this' as const };
      const attempt = record().startedAtMs;
      await withHooks(ctx, subject, 'backup', { signal, note, attempt, completed }, async () => {});
    } catch (error) {
      note(`the post-backup hooks of ${stack} failed: ${deps.redact(asFault(error, 'HOOK_FAILED').message)}`);
    }
  const { holdBefore } = record();
  if (holdBefore) deps.store.putHold(stack, holdBefore);
  else deps.store.deleteHold(stack, 'held', '');
  save({ source: { stack, state } });
}

/** Uninstalls the source once the target is ready. If git still declares the source, a hold prevents its redeploy. */
async function retireSource(
  ctx: Workbench,
  { stack, target }: ClonePlan,
  { id, signal, save }: MoveContext,
): Promise<void> {
  const { store, clock } = ctx.house;
  leaveAtRest(ctx, stack);
  const fleet = await readFleet(ctx);
  const declared = fleet?.stacks.get(stack);
  // Any invalid file might declare the source, which would then be deployed as soon as the file is fixed.
  const isUnreadable =
    !fleet || fleet.broken.has(stack) || fleet.diagnostics.some(({ severity }) => severity === 'error');
  const help = declared
    ? `run ${formatGitRemove(declared)}; resuming ${stack} or changing it in git redeploys it on its old volumes alongside ${target}`
    : isUnreadable
      ? `if an unreadable file declares ${stack}, remove that declaration from git; resuming ${stack} redeploys it on its old volumes alongside ${target}`
      : '';
  const hold: Hold = {
    ...movedHold(target, help, clock.nowMs()),
    ...(declared ? { whileDeclared: declared.sourceDigest } : {}),
  };
  const applied = store.applied(stack);
  if (applied) {
    store.putHold(stack, hold);
    await uninstallSource(ctx, applied, `request ${id}`, signal);
  }
  if (help === '') store.deleteHold(stack, 'held', '');
  // The uninstall deleted the stack's state, including the hold.
  else store.putHold(stack, hold);
  const state = `uninstalled; its volumes are orphaned${help === '' ? '' : `, and git still declares it: ${help}`}`;
  save({ source: { stack, state } });
}

/** Returns null if the fleet is unreadable, which must not block the removal of the stopped source. */
async function readFleet(ctx: Workbench): Promise<LoadedFleet | null> {
  try {
    return (await liveFleet(ctx))?.fleet ?? null;
  } catch (error) {
    if (error instanceof Fault) return null;
    throw error;
  }
}

/** Names the whole project directory, because a Compose project is discovered even without a Stack document. */
const formatGitRemove = ({ layout, place }: LoadedStack): string =>
  layout.kind === 'compose' && layout.directory !== ''
    ? `\`git rm -r ${layout.directory}\``
    : `\`git rm ${place.file}\``;

/** Retries without hooks if they fail, because they may need the services that the move has stopped. */
async function uninstallSource(ctx: Workbench, applied: Applied, trigger: string, signal: AbortSignal): Promise<void> {
  try {
    await uninstall(ctx, applied, trigger, signal);
  } catch (error) {
    if (!(error instanceof Fault) || error.code !== 'HOOK_FAILED' || signal.aborted) throw error;
    const { hooks: _hooks, ...withoutHooks } = applied;
    await uninstall(ctx, withoutHooks, trigger, signal);
  }
}

// Restores backups of a stack and its providers as isolated copies, for a drill, a rehearsal or `backups open`.

import type { Manifest } from '../../../core/archive/manifest.ts';
import { isChoosable } from '../../../core/archive/wholeness.ts';
import { asFault, Fault, ignoreFault } from '../../../core/fault.ts';
import { listLostBuilds } from '../../../core/images/archived-images.ts';
import type { Imitation, Variant } from '../../../core/render/variant.ts';
import { formatStackId, getProjectName } from '../../../core/state/stack-id.ts';
import { isPassingFailure } from '../../../core/status/circumstance.ts';
import type { HookRecord } from '../../../core/status/event.ts';
import { isLeaseLost } from '../../../state/lease-scope.ts';
import { DRILL_RESTORE_PREFIX } from '../../../state/unfinished-restores.ts';
import { readArchive, requireArchiveTools } from '../../archive/read-archive.ts';
import { putSyntheticCommit } from '../../archive/synthetic-commit.ts';
import { planNextBackup } from '../../backup/capture/plan-capture.ts';
import { OperationContext } from '../../context.ts';
import type { Dependencies } from '../../dependencies.ts';
import { renderPhaseActions } from '../../hooks/due-phases.ts';
import { loadDeployedSubject } from '../../hooks/load-revision.ts';
import { clearHookRun, toHookRecord } from '../../hooks/run-history.ts';
import { runPhase } from '../../hooks/run-phase.ts';
import type { Neighbour } from '../../links/neighbours.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { ignoreUnresolved } from '../../resolve/invalid-stack.ts';
import { readCurrentFleet } from '../../source/current-fleet.ts';
import type { TransferListeners } from '../../transfer-meter.ts';
import { findNameConflict } from '../clone/clone-obstacles.ts';
import { deployForRestore, evaluateForRestore } from '../deploy-restored.ts';
import { toFirstBootName } from '../first-boot.ts';
import { planRestore } from '../plan/plan-restore.ts';
import { restore } from '../restore.ts';
import { backUpForCopy } from './back-up-for-copy.ts';
import type { BulkData } from './bulk-data.ts';
import { cleanUpDrills, recordAnonymousVolumes } from './clean-up.ts';
import { FIRST_LANE, getCurrentLane } from './drill-lease.ts';
import { createDrillVault } from './drill-vault.ts';
import { findIsolationFailure } from './isolation-failure.ts';
import { acceptBrokenCopy, type CopyPurpose, type StartedCopy, startCopy } from './sidecars.ts';

/** A provider's copy runs on the node of the drilled stack, because a drill's networks do not leave their engine. */
export function toCopyName(ctx: OperationContext, stack: string): string {
  // Two rehearsals that run side by side may each need a copy of the same provider.
  const lane = getCurrentLane(ctx);
  const suffix = lane === FIRST_LANE ? '-drill' : `-lane${lane}-drill`;
  return formatStackId(`${getProjectName(stack).slice(0, 63 - suffix.length)}${suffix}`, ctx.node.name);
}

export interface CopyOptions {
  readonly signal: AbortSignal;
  readonly note?: (line: string) => void;
  /** Receives the routine steps in place of `note`. */
  readonly onStep?: ((line: string) => void) | undefined;
  readonly onTransfer?: TransferListeners['onTransfer'];
}

export interface Member {
  readonly stack: string;
  readonly archive: string;
  readonly manifest: Manifest;
  /**
   * Set for a neighbour, which is a stack that the stack under test uses without a plug, for example through
   * `dependsOn`. The stack under test is tried even if the neighbour's copy fails.
   */
  readonly neighbour?: Neighbour | undefined;
  /** The data of which the copy gets only a part. By default it gets everything. */
  readonly bulk?: readonly BulkData[];
}

const listProviders = ({ integrate }: Manifest): Record<string, string> =>
  Object.fromEntries(Object.entries(integrate).map(([plug, { provider }]) => [plug, provider]));

export type ChooseArchive = (stack: string) => Promise<{ readonly id: string } | undefined>;

/**
 * Lists providers first and the stack last, each with the archive of `choose`, or else its newest backup. `plugs` maps
 * further plugs of the stack to their providers. Throws ARCHIVE_MISSING, because a copy never connects to a live provider.
 * A neighbour without a readable archive is left out.
 */
export async function listMembers(
  deps: Dependencies,
  stack: string,
  onArchive: (archive: string) => void,
  plugs: Readonly<Record<string, string>> = {},
  neighbours: readonly Neighbour[] = [],
  findOther?: ChooseArchive,
  choose?: ChooseArchive,
): Promise<readonly Member[]> {
  const { archives } = requireArchiveTools(deps);
  // The store lists the newest archive first.
  const listed = await archives.store.list();
  const members: Member[] = [];
  const seen = new Set<string>();
  const add = async (name: string, plug: string | null, neighbour?: Neighbour): Promise<void> => {
    if (seen.has(name)) return;
    seen.add(name);
    const chosen =
      (await choose?.(name)) ??
      listed.find((entry) => entry.kind === 'archive' && entry.stack === name && isChoosable(entry)) ??
      (await findOther?.(name));
    if (!chosen)
      throw new Fault(
        'ARCHIVE_MISSING',
        plug === null
          ? `stack ${name} has no archive; run \`windlass backup ${name}\` first`
          : `plug \`${plug}\` needs stack ${name}, which has no archive; run \`windlass backup ${name}\` first, because a copy never uses a live provider`,
      );
    if (plug === null) onArchive(chosen.id);
    const { manifest } = await readArchive(archives, chosen.id);
    const edges = [...Object.entries(listProviders(manifest)), ...(plug === null ? Object.entries(plugs) : [])];
    for (const [key, provider] of edges) await add(provider, key, neighbour);
    for (const other of plug === null ? neighbours : [])
      if (other.use !== 'apart') await add(other.stack, '', other).catch(ignoreFault);
    members.push({ stack: name, archive: chosen.id, manifest, neighbour });
  };
  await add(stack, null);
  return members;
}

/**
 * Backs up the neighbours that have neither data nor an archive, so that they can be copied. Nobody schedules backups
 * of a stack without data, and taking one stops nothing.
 */
export async function archiveStatelessNeighbours(
  ctx: OperationContext,
  neighbours: readonly Neighbour[],
  signal: AbortSignal,
): Promise<void> {
  for (const { stack, use, isDeclared, services } of neighbours) {
    if (use === 'apart' || services.length === 0 || ctx.deps.state.stack.lastBackups.get(stack)) continue;
    const next = await planNextBackup(ctx, stack, { purpose: 'backup' }, signal).catch(ignoreUnresolved);
    if (next?.capture.mounts.every(({ status }) => status === 'excluded'))
      await backUpForCopy(ctx, stack, 'drill', isDeclared, signal).catch(ignoreFault);
  }
}

/** The options that connect a copy to the copies of its providers, and to nothing else. */
export function encloseWith(
  ctx: OperationContext,
  providers: Readonly<Record<string, string>>,
  toName = (stack: string) => toCopyName(ctx, stack),
) {
  const integrate = Object.fromEntries(Object.entries(providers).map(([plug, name]) => [plug, toName(name)]));
  return { integrate, enclosed: Object.values(integrate).map(getProjectName) };
}

export interface CopyRequest extends Pick<Variant, 'rehearsal'> {
  /** The ID of the run. */
  readonly id: string;
  readonly members: readonly Member[];
  /** What the copy of the last member is for. With an update, that copy is kept even if it does not come up. */
  readonly purpose?: CopyPurpose;
  /** Set for `backups open`, whose copies have other names than those of a drill. */
  readonly opened?: { readonly toName: (stack: string) => string };
  /** Receives a sentence for each copy that runs a new build instead of its archived image. By default, it is noted. */
  readonly onRebuild?: (line: string) => void;
}

export interface Copies extends StartedCopy {
  /** By stack, why a neighbour's copy could not be restored. */
  readonly failures: ReadonlyMap<string, string>;
}

/**
 * Restores each member as an isolated copy. The caller holds the leases of `listCopyLeases`, and calls `removeCopies`
 * afterwards, also on failure.
 */
export async function restoreCopies(
  ctx: OperationContext,
  isolatedCtx: OperationContext,
  request: CopyRequest,
  options: CopyOptions,
): Promise<Copies> {
  const { id, members, opened } = request;
  const { state, clock } = ctx.deps;
  const copies = members.map(({ stack }) => opened?.toName(stack) ?? toCopyName(ctx, stack));
  // If an earlier copy that could not be removed has one of these names, try to remove it again. A failure then stops
  // only the drills that need the name, and gives them its cause.
  const isNameTaken = state.archive.activeDrills
    .list()
    .some(({ names }) => copies.some((copy) => names.includes(copy)));
  if (isNameTaken) await cleanUpDrills(ctx, options.signal);
  await assertNamesFree(ctx, copies);
  // Store the record before creating anything, so that cleanup also works after a crash.
  state.archive.activeDrills.put(id, {
    id,
    stack: members.at(-1)!.stack,
    startedAtMs: clock.nowMs(),
    archives: members.map(({ archive }) => archive),
    names: copies.flatMap((copy) => [toFirstBootName(copy), copy]),
    pinsBefore: {},
    ...(opened ? { isOpened: true } : { lane: getCurrentLane(ctx) }),
  });
  const failures = new Map<string, string>();
  const running: EvaluatedStack[] = [];
  for (const member of members.slice(0, -1))
    try {
      // A plug may lead to any service of its provider.
      const purpose = { subjects: member.neighbour?.services ?? member.manifest.images.map(({ service }) => service) };
      running.push((await restoreCopy(isolatedCtx, member, { ...request, purpose }, running, options)).evaluated);
    } catch (error) {
      if (!member.neighbour || !(error instanceof Fault) || isLeaseLost(error) || isPassingFailure(error)) throw error;
      failures.set(member.stack, error.message);
    }
  return { ...(await restoreCopy(isolatedCtx, members.at(-1)!, request, running, options)), failures };
}

/** Lists the networks or volumes that the running copies use, by their live names. */
const listShared = (running: readonly EvaluatedStack[], section: 'networks' | 'volumes'): Imitation['networks'] =>
  Object.fromEntries(
    running.flatMap(({ resolved: { desired } }) => {
      const used = desired.services.flatMap((service) =>
        section === 'volumes' ? service.volumes : service.networks.map(({ name }) => name),
      );
      return desired[section].flatMap(({ key, name }) => {
        const liveName = desired.sandbox?.liveNames?.[section][key];
        return liveName && used.includes(name) ? [[liveName, name]] : [];
      });
    }),
  );

/**
 * Whether the archive predates the controller's recovery on a new host, and the image of `service` came from no
 * registry. The `generation` of a recovered controller is the time of its bootstrap.
 */
const isImageLostWithHost = ({ state }: Dependencies, { madeAtMs, images }: Manifest, service: unknown): boolean =>
  madeAtMs < (state.controller.selfBackup.get()?.generation ?? 0) &&
  images.some((image) => image.service === service && !image.digest);

export const toCopyRestoreId = (id: string, memberIndex: number): string =>
  `${DRILL_RESTORE_PREFIX}${id}-${memberIndex}`;

async function restoreCopy(
  ctx: OperationContext,
  member: Member,
  { id, members, rehearsal, opened, onRebuild, purpose = { subjects: [] } }: CopyRequest,
  running: readonly EvaluatedStack[],
  { signal, note = () => {}, onStep = note, onTransfer }: CopyOptions,
): Promise<StartedCopy> {
  signal.throwIfAborted();
  const { stack, archive, manifest, bulk: parts = [] } = member;
  const target = opened?.toName(stack) ?? toCopyName(ctx, stack);
  onStep(`restoring ${stack} as ${target} from ${archive.slice(0, 12)}`);
  const peers = running.filter((other) => other.stack.runtime === manifest.runtime);
  const imitation = {
    original: stack,
    networks: listShared(peers, 'networks'),
    volumes: listShared(peers, 'volumes'),
    leftOut: [],
  };
  const sandbox = {
    ...encloseWith(ctx, listProviders(manifest), opened?.toName),
    imitation,
    ...(rehearsal && { rehearsal }),
  };
  const request = { stack: manifest.stack, target, archive, safety: 'none', parts, ...sandbox } as const;
  const planned = await planRestore(ctx, request, signal).catch((error: unknown) => {
    if (!(error instanceof Fault && error.code === 'IMAGE_MISSING')) throw error;
    if (isImageLostWithHost(ctx.deps, manifest, error.data['service']))
      note(`an image of ${stack} was lost with its host, so the copy runs the current ones, as a recovery does`);
    // An opened backup is no test of the archive. Its data is what matters, so the current images will do.
    else if (opened) note(`an archived image of ${stack} is no longer available, so the copy runs the current ones`);
    else throw error;
    return planRestore(ctx, { ...request, images: 'current' }, signal);
  });
  if (planned.kind === 'wait') throw new Fault('RESTORE_FAILED', planned.why);
  let started: StartedCopy | undefined;
  await restore(ctx, planned.plan, {
    signal,
    id: toCopyRestoreId(id, members.indexOf(member)),
    onTransfer,
    // The steps of the restore are what a drill tests, but would only distract from a rehearsal's update.
    note: rehearsal ? () => {} : onStep,
    backup: () => Promise.reject(new Error('a drill has no live data to back up')),
    async deploy(restoreCtx, first, operation, signal) {
      const { activeDrills } = ctx.deps.state.archive;
      const record = member === members.at(-1) && activeDrills.get(id);
      if (record) activeDrills.put(id, { ...record, restoredAtMs: ctx.deps.clock.nowMs() });
      const lost = listLostBuilds(manifest, first.resolved.desired, first.index);
      if (lost.length > 0)
        (onRebuild ?? note)(
          `the archived image of ${lost.join(', ')} in ${stack} is gone, so the copy runs a new build of the archived files, and a restore needs --images current`,
        );
      started = await startCopy(restoreCtx, first, {
        manifest,
        purpose,
        async evaluate(leftOut) {
          note(`leaving out ${leftOut.join(', ')}, which cannot run in isolation`);
          await recordAnonymousVolumes(ctx, id);
          const commit = { ...planned.plan.made, imitation: { ...imitation, leftOut } };
          return evaluateForRestore(restoreCtx, target, putSyntheticCommit(ctx.deps.state, commit));
        },
        deploy: (evaluated) =>
          deployForRestore(restoreCtx, evaluated, operation, signal).then(
            () => null,
            (error: unknown) => (error instanceof Fault ? error : Promise.reject(error)),
          ),
      });
      const { evaluated, fault } = started;
      if (fault && !purpose.update && !purpose.keepsBroken) {
        const failure = purpose.onIsolated && (await findIsolationFailure(restoreCtx, member, first, evaluated, fault));
        if (!failure) throw fault;
        purpose.onIsolated?.(failure);
      }
      if (fault) acceptBrokenCopy(restoreCtx, evaluated, fault);
      return evaluated;
    },
  });
  if (!started) throw new Error(`the restore of ${target} has ended without a deploy`);
  return started;
}

/** Runs the `test` hooks of a copy. Returns false if it has none, and throws if they fail. */
export async function testCopy(
  isolatedCtx: OperationContext,
  copy: string,
  { signal, note = () => {}, onStep = note }: CopyOptions,
  onHookEnd: (hook: HookRecord) => void,
): Promise<boolean> {
  const { store, clock } = isolatedCtx.deps;
  const applied = store.applied(copy);
  if (!applied) throw new Error(`restored stack ${copy} has no applied state`);
  const subject = { ...(await loadDeployedSubject(isolatedCtx, applied, signal)), runningRevision: 'this' as const };
  const { actions } = renderPhaseActions(subject.stack, subject.snapshot, 'test');
  onStep(actions.length > 0 ? 'running the test hooks' : 'the stack has no test hooks');
  const phaseRun = { operation: 'drill', phase: 'test' as const, attempt: clock.nowMs() };
  const result = await runPhase(isolatedCtx, subject, phaseRun, { signal, note: onStep });
  if (!result) return false;
  onHookEnd(toHookRecord(result.state));
  clearHookRun(isolatedCtx, result);
  if (result.fault) throw result.fault;
  return true;
}

/**
 * Removes the temporary stacks of drills, rehearsals and opened backups. It cannot be cancelled, and never throws: if
 * it fails, their record stays for a retry.
 */
export async function removeCopies(ctx: OperationContext, note?: (line: string) => void): Promise<void> {
  await cleanUpDrills(ctx, new AbortController().signal).catch((error: unknown) =>
    note?.(`drill cleanup failed and will be retried: ${ctx.deps.redact(asFault(error, 'ENGINE_REFUSED').message)}`),
  );
}

/** Rejects scratch names that are in use, because the cleanup removes everything under those names. */
export async function assertNamesFree(ctx: OperationContext, copies: readonly string[]): Promise<void> {
  const live = await readCurrentFleet(ctx);
  const names = new Set<string>();
  for (const scratch of copies) {
    if (names.has(scratch))
      throw new Fault('USAGE', `cannot restore a copy: two stacks would get the temporary name ${scratch}`);
    names.add(scratch);
    for (const name of [scratch, toFirstBootName(scratch)]) {
      const isDeclared = live?.fleet.stacks.has(name) || live?.fleet.broken.has(name);
      const owner = isDeclared ? 'a declared stack' : await findNameConflict(ctx, name);
      if (owner !== null)
        throw new Fault('USAGE', `cannot restore a copy: its temporary name ${name} is already used by ${owner}`);
    }
  }
}

/** Creates a context that keeps secrets in memory, blocks HTTP hooks and skips `backup` hook actions. */
export function createIsolatedContext(
  { deps }: OperationContext,
  ports: Partial<Pick<Dependencies, 'vault' | 'source'>> = {},
): OperationContext {
  const isolatedCtx = new OperationContext({
    ...deps,
    isCopy: true,
    vault: createDrillVault(deps.clock, deps.hide),
    net: {
      http: ({ url }) =>
        Promise.reject(
          new Fault(
            'HOOK_FAILED',
            `cannot request ${url}: HTTP hooks are blocked during a drill; use a job in a container`,
          ),
        ),
      lookup: async () => [],
    },
    ...ports,
  });
  isolatedCtx.createArchive = async () => undefined;
  return isolatedCtx;
}

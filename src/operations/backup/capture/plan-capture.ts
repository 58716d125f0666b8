// Decides for everything that a stack mounts whether a backup reads it. It stops nothing and reads no data.

import type { MountCoverage, Verdict } from '../../../core/archive/coverage.ts';
import { findHostPathOf } from '../../../core/archive/sealed-path.ts';
import { VANISHED } from '../../../core/archive/wholeness.ts';
import type { ComposeProject } from '../../../core/compose/project.ts';
import { type DumpJobPlan, isReplaceable, planDumpJobs } from '../../../core/databases/dump-jobs.ts';
import { Fault } from '../../../core/fault.ts';
import { isWithin } from '../../../core/paths.ts';
import { listMountSources } from '../../../core/render/mounts/mount-sources.ts';
import { findUnmatchedGlobs, findUnmatchedInclusions } from '../../../core/spec/backup-selection.ts';
import { type BackupConfig, hasDumpJobs } from '../../../core/spec/kinds/backup.ts';
import { listStackServices } from '../../../core/swarm/stack-objects.ts';
import type { Payloads } from '../../../ports/payloads.ts';
import { findInInventory } from '../../../state/inventory.ts';
import type { ChosenPart } from '../../../state/records/restore-plan.ts';
import { resolveBackupSettings } from '../../archive/backup-settings.ts';
import { listUnsealedFiles } from '../../archive/read-absolute-files.ts';
import type { OperationContext } from '../../context.ts';
import { findUnrecordedUpgrade } from '../../databases/version-change.ts';
import type { HookSubject } from '../../hooks/load-revision.ts';
import { leavesRepository } from '../../overlay/paths.ts';
import { observeProjectContainers } from '../../runtime/project-containers.ts';
import { listTaskData } from '../../runtime/swarm/data/task-storage.ts';
import { getStacksDir } from '../../stack-paths.ts';
import type { BackupOptions } from '../backup-options.ts';
import { describeUnmatchedGlob } from '../data-locations.ts';
import { inspectContainerData } from '../missed-data.ts';
import { loadBackupSubject } from '../recorded-subject.ts';
import { openSwarmBackup } from '../swarm/backup-context.ts';
import {
  type BackupSource,
  type CaptureInput,
  type DataLocation,
  excluded,
  leaveUncovered,
  unchosen,
} from './data-location.ts';
import { type LiveMount, listLiveMounts, listWriters } from './live-mounts.ts';
import { type RebuiltFolder, withRebuiltFolders } from './rebuilt-folders.ts';
import { selectPaths } from './select-paths.ts';
import { type MountedVolume, selectTaskVolume, selectVolumes } from './select-volumes.ts';

export interface CapturePlan {
  readonly captured: readonly BackupSource[];
  /** The named volumes, whether they are captured or not. */
  readonly volumes: readonly MountedVolume[];
  /** Each writable mount that can hold data. */
  readonly mounts: readonly MountCoverage[];
  /** Describes the skipped data and the globs without a match. */
  readonly notCaptured: readonly string[];
  /** Everything that is mounted, whether it is captured or not. */
  readonly locations: readonly DataLocation[];
  /** For the safety archive of a partial restore, the chosen parts that exist and can be read. */
  readonly only: readonly ChosenPart[] | undefined;
  /** Null without `dump` and `restore` jobs. */
  readonly jobs: DumpJobPlan<DataLocation> | null;
  /**
   * Returns a new plan that does not read the contents of `folders`, because a restore refills them from database
   * dumps.
   */
  withRebuilt(folders: readonly RebuiltFolder[]): CapturePlan;
}

export async function planCapture(
  ctx: OperationContext,
  subject: HookSubject,
  settings: BackupConfig,
  purpose: 'backup' | 'safety',
  signal: AbortSignal,
  { skipped = [], only, allowsMissing }: Pick<BackupOptions, 'skipped' | 'only' | 'allowsMissing'> = {},
): Promise<CapturePlan> {
  const { desired } = subject.resolved;
  const model = await subject.resolved.project(signal);
  const containers = desired.swarm ? [] : await observeProjectContainers(ctx, desired.project);
  // On Swarm, the files and folders of the repository become configs and secrets, so no node has such a path.
  const isSwarmFile = ({ kind, source }: LiveMount): boolean =>
    desired.swarm !== undefined &&
    kind === 'bind' &&
    isWithin(source, getStacksDir(ctx.deps.settings.stateDir)) &&
    findHostPathOf(source) === null;
  const mounts = listLiveMounts(model, containers).filter((mount) => !isSwarmFile(mount));
  const optOuts = (settings.volumes ?? (await resolveBackupSettings(ctx, subject.stack)).volumes)?.exclude ?? [];
  const skipsMissing =
    allowsMissing ||
    purpose === 'safety' ||
    ctx.deps.store.applied(subject.stack.name) === null ||
    findUnrecordedUpgrade(ctx.deps, subject.stack.name) !== null;
  const isChosen = (source: string): boolean => only?.some((part) => part.source === source) ?? true;
  const input: CaptureInput = { deps: ctx.deps, subject, settings, optOuts, mounts, skipsMissing, isChosen, signal };
  const inTasks = desired.swarm ? await listStackTaskData(ctx, desired.project, signal) : [];
  const select = async (from: CaptureInput) => {
    const { locations: inVolumes, volumes } = await selectVolumes(from);
    const ofVolumes = [...inVolumes, ...inTasks.map((use) => selectTaskVolume(from, use))];
    const selected = [
      ...ofVolumes.map((data) => (isChosen(data.source) ? data : leaveUnchosen(data))),
      ...(await selectPaths(from)),
    ].map((data) => (allowsMissing ? markVanished(data) : data));
    return { volumes, locations: selected.map((data) => (skipped.includes(data.source) ? leaveInPlace(data) : data)) };
  };
  const first = await select(input);
  const jobs = hasDumpJobs(settings)
    ? planDumpJobs(subject.stack, settings, model, listStorage(settings, first.locations))
    : null;
  // List the data that a restore refills from the stack's own dump jobs. An app's jobs need no such list, because the
  // restore of an app rebuilds all of its excluded volumes.
  const rebuilt = jobs && hasDumpJobs(subject.stack.backup) ? jobs.rebuilt : [];
  const { locations, volumes } =
    rebuilt.length === 0 ? first : await select(including(input, first.locations, rebuilt));
  const names = locations.map(({ location }) => location);
  const copied = ctx.deps.source.variant(subject.snapshot.revision.commit)?.private;
  const unmatched = [
    ...findUnmatchedGlobs(settings, names),
    ...findUnmatchedInclusions(
      settings,
      [...volumes.filter(({ external }) => external).map(({ key }) => key), ...(copied?.volumes ?? [])],
      [...mounts.map(({ source }) => source), ...(copied?.paths ?? [])],
    ),
  ];
  const unsealed = await listUnsealedFiles(ctx.deps, subject.resolved.absoluteFiles);
  const describe = (all: readonly DataLocation[]): CapturePlan => {
    const captured = all.flatMap(({ capture }) => capture ?? []);
    const notCaptured = [
      ...all.flatMap(({ verdict }) => (verdict && verdict.status !== 'captured' ? verdict.detail : [])),
      ...describeHostSecrets(input, model),
      ...unsealed.map(({ message }) => message),
      ...captured.flatMap(({ location: { kind, name }, exclude }) =>
        exclude.map((path) => `${path} of ${kind} ${name} is excluded`),
      ),
      ...unmatched.map(describeUnmatchedGlob),
    ];
    return {
      captured,
      volumes,
      mounts: all.flatMap(toMountCoverage),
      notCaptured: [...new Set(notCaptured)],
      locations: all,
      jobs,
      only: only?.filter(({ source }) =>
        all.some((data) => data.source === source && data.verdict?.status === 'captured'),
      ),
      withRebuilt: (folders) => describe(withRebuiltFolders(all, folders)),
    };
  };
  return describe(locations).withRebuilt(
    rebuilt.map(({ source }) => ({ source, inside: '', servers: [], sizeBytes: 0 })),
  );
}

const listStorage = (settings: BackupConfig, locations: readonly DataLocation[]) =>
  locations.flatMap(({ verdict, ...data }) =>
    verdict === null || verdict.reason === 'missing' || verdict.reason === VANISHED
      ? []
      : {
          ...data,
          verdict,
          status: verdict.status,
          writers: listWriters(data.mounts),
          isReplaceable: isReplaceable(settings, data.location, data.type === 'external-volume'),
        },
  );

/** Changes the selection so that it no longer excludes the `added` locations. */
function including(input: CaptureInput, all: readonly DataLocation[], added: readonly DataLocation[]): CaptureInput {
  const exclude = all
    .filter(({ verdict, source }) => verdict?.reason === 'excluded' && !added.some((data) => data.source === source))
    .map(({ location }) => location.name);
  return { ...input, settings: { ...input.settings, volumes: { exclude } }, optOuts: exclude };
}

async function listStackTaskData(ctx: OperationContext, project: string, signal: AbortSignal) {
  const swarm = await ctx.deps.swarm.observe(signal);
  return listTaskData(ctx, swarm, project, listStackServices(swarm, project), signal);
}

const leaveUnchosen = ({ capture: _capture, ...data }: DataLocation): DataLocation => ({
  ...data,
  verdict: data.verdict && unchosen(data.location),
});

/** An archive without such data must not pass for a whole one, and must never be `latest`. */
const markVanished = (data: DataLocation): DataLocation =>
  data.verdict?.reason === 'missing'
    ? { ...data, verdict: { ...data.verdict, status: 'uncovered', reason: VANISHED, help: 'take a new backup' } }
    : data;

const leaveInPlace = ({ capture: _capture, ...data }: DataLocation): DataLocation =>
  data.verdict?.status === 'captured' ? { ...data, verdict: excluded('stays', `${data.source} is not moved`) } : data;

export interface NextBackupOptions {
  readonly purpose: 'backup' | 'safety';
  readonly isCold?: boolean;
  /** The volume names and paths that a move does not take along. */
  readonly skipped?: readonly string[] | undefined;
  /** Limits the backup to the data that a partial restore replaces. */
  readonly only?: readonly ChosenPart[] | undefined;
  /** Backup settings to plan with in place of those in git. */
  readonly proposed?: BackupConfig;
}

export interface NextBackup {
  readonly capture: CapturePlan;
  readonly settings: BackupConfig;
  readonly payloads: Payloads | null;
  readonly subject: HookSubject;
  /** A context that can reach the stack's data, on whichever Swarm node that is. */
  readonly dataCtx: OperationContext;
}

/**
 * Plans a backup without starting it. `payloads` reaches its sources. Throws NOT_FOUND if the stack is not deployed.
 */
export async function planNextBackup(
  parent: OperationContext,
  stack: string,
  { purpose, isCold, skipped, only, proposed }: NextBackupOptions,
  signal: AbortSignal,
): Promise<NextBackup> {
  const ctx = parent.forStack(stack);
  const applied = findInInventory(ctx.deps, stack);
  if (!applied) throw new Fault('NOT_FOUND', `cannot list the mounts of stack ${stack}: it is not deployed`);
  const subject = await loadBackupSubject(ctx, applied, signal);
  const { desired } = subject.resolved;
  const dataCtx = desired.swarm ? (await openSwarmBackup(ctx, desired, signal)).ctx : ctx;
  const settings = proposed ? { volumes: {}, ...proposed } : await resolveBackupSettings(ctx, subject.stack, isCold);
  const capture = await planCapture(dataCtx, subject, settings, purpose, signal, { skipped, only });
  return { capture, settings, payloads: dataCtx.deps.payloads ?? null, subject, dataCtx };
}

/** Classifies the writable mounts as the next backup would, and any mount whose data that backup could not read. */
export async function listMountCoverage(
  ctx: OperationContext,
  stack: string,
  signal: AbortSignal,
): Promise<readonly MountCoverage[]> {
  const { capture, payloads, subject, settings, dataCtx } = await planNextBackup(
    ctx,
    stack,
    { purpose: 'backup' },
    signal,
  );
  const { unmounted } = await inspectContainerData(dataCtx, { subject, settings, capture, signal });
  const unreadable = new Map<string, Verdict | null>();
  for (const { source, location, capture: read } of capture.locations) {
    const obstacle = read && (await payloads?.findReadObstacle(read.source, { signal, exclude: read.exclude }));
    const inclusion = 'make it readable for the user who runs the Docker engine';
    if (obstacle)
      unreadable.set(source, leaveUncovered(location, 'unreadable', `backups fail: ${obstacle}`, inclusion).verdict);
  }
  const mounted = capture.locations.flatMap((data) => {
    const isRead = data.verdict?.status === 'captured';
    const [, verdict] = [...unreadable].find(([source]) => isRead && isWithin(data.source, source)) ?? [];
    const mounts = data.mounts.map((mount) => ({ ...mount, isWritable: true }));
    return toMountCoverage(verdict ? { ...data, verdict, mounts } : data);
  });
  return [...mounted, ...unmounted];
}

const toMountCoverage = ({ type, mounts, verdict }: DataLocation): readonly MountCoverage[] =>
  mounts.flatMap(({ service, source, target, isWritable }) =>
    isWritable && verdict ? [{ service, target, type, source, ...verdict }] : [],
  );

/** Leaves out the files with an absolute path, for which `listUnsealedFiles` also gives the reason. */
function describeHostSecrets({ deps, subject }: CaptureInput, model: ComposeProject): readonly string[] {
  const isSealed = (path: string): boolean =>
    [...subject.resolved.hostFiles, ...(subject.resolved.absoluteFiles ?? [])].some(
      (file) => file.path === path && !leavesRepository(file.repositoryPath ?? ''),
    );
  return listMountSources(model).flatMap(({ kind, path }) =>
    (kind === 'secret' || kind === 'config') && !isSealed(path) && !isWithin(path, getStacksDir(deps.settings.stateDir))
      ? `the ${kind} file ${path} stays on the host`
      : [],
  );
}

// Reads the deployed stacks with the settings of the checkout, and surveys those that `protect` examines.
import { forEachConcurrently } from '../../core/async/concurrency.ts';
import type { ComposeProject } from '../../core/compose/project.ts';
import { listDatabases } from '../../core/databases/declared.ts';
import { isEngineUnavailable } from '../../core/engine-availability.ts';
import { Fault } from '../../core/fault.ts';
import type { Checkout } from '../../core/init/checkout.ts';
import type { Claim } from '../../core/protect/assign-owners.ts';
import { classifyPlace, isDispensable } from '../../core/protect/classify.ts';
import { isOptedOut as hasNoSchedule, mergeBackupSettings } from '../../core/spec/kinds/backup.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { listWriters } from '../../operations/backup/capture/live-mounts.ts';
import { type NextBackup, planNextBackup } from '../../operations/backup/capture/plan-capture.ts';
import { createLinkResolver } from '../../operations/backup/capture/resolve-links.ts';
import type { OperationContext } from '../../operations/context.ts';
import { loadBackupSpec } from '../../operations/hooks/backup-spec.ts';
import { InvalidStack } from '../../operations/resolve/invalid-stack.ts';
import { isExcludedPath } from '../../operations/restore/switch/excluded-paths.ts';
import { listFleetMounts } from '../../operations/storage/fleet-mounts.ts';
import type { ArchiveStoreEntry } from '../../ports/archive-store.ts';
import type { FileSurvey, Survey } from './propose-settings.ts';
import { readBackupDefaults, readFleetDefault, readStackFile, type StackFile } from './stack-file.ts';
import { locateData, readSigns, surveyPlaces } from './survey-places.ts';
import { surveyServers } from './survey-servers.ts';

export const CONCURRENCY = 4;

export interface Deployed {
  readonly declared: LoadedStack;
  readonly file: StackFile;
  readonly next: NextBackup;
  readonly model: ComposeProject;
  /** The host folders to which the stack writes its data. */
  readonly folders: readonly string[];
}

export interface Run {
  readonly ctx: OperationContext;
  readonly checkout: Checkout;
  readonly deployed: ReadonlyMap<string, Deployed | Fault>;
  readonly archives: readonly ArchiveStoreEntry[];
  /** Null if restic can be used, and undefined if the archive stores cannot tell. */
  readonly resticProblem: string | null | undefined;
  /** The stacks with data on a node where restic cannot run. */
  readonly withoutRestic: ReadonlySet<string>;
  readonly signal: AbortSignal;
}

/**
 * Turns the error of one stack into a Fault to report, so that it does not hide the other stacks. Cancellations and
 * programming errors are rethrown.
 */
export function toFault(error: unknown, signal: AbortSignal): Fault {
  if (error instanceof InvalidStack) return new Fault('EDIT_REFUSED', `the stack is invalid: ${error.message}`);
  if (error instanceof Fault && !signal.aborted) return error;
  throw error;
}

export async function readDeployed(
  ctx: OperationContext,
  checkout: Checkout,
  names: readonly string[],
  stacks: ReadonlyMap<string, LoadedStack>,
  signal: AbortSignal,
): Promise<Run['deployed']> {
  async function read(name: string): Promise<Deployed> {
    const declared = stacks.get(name);
    if (!declared) throw new Fault('NOT_FOUND', 'git does not declare it, or its files are invalid');
    const file = readStackFile(checkout, declared);
    const proposed = mergeBackupSettings(loadBackupSpec(declared), file.document.backup ?? null);
    const next = await planNextBackup(ctx, name, { purpose: 'backup', proposed }, signal);
    const model = await next.subject.resolved.project(signal);
    const folders = next.capture.locations
      .filter(
        (data) =>
          data.verdict && listWriters(data.mounts).length > 0 && !isDispensable(classifyPlace(readSigns(model, data))),
      )
      .map(({ source }) => source);
    return { declared, file, next, model, folders };
  }
  const deployed = new Map<string, Deployed | Fault>();
  await forEachConcurrently(Map.groupBy(names, getNodeName).values(), CONCURRENCY, async (onNode) => {
    // Once the node is found unreachable, its other stacks are not tried, because each attempt may take a whole
    // timeout.
    let outage: Fault | undefined;
    await forEachConcurrently(onNode, CONCURRENCY, async (name) => {
      const found = outage ?? (await read(name).catch((error: unknown) => toFault(error, signal)));
      if (found instanceof Fault && isEngineUnavailable(found.code)) outage = found;
      deployed.set(name, found);
    });
    if (outage && ctx.nodeNames.length === 1) throw outage;
  });
  return new Map(names.map((name) => [name, deployed.get(name)!]));
}

/**
 * Whether the stack has `backup.schedule: never`. `protect` proposes no backups for such a stack, and does not choose
 * it to back up shared data.
 */
export function isOptedOut({ deployed }: Run, name: string): boolean {
  const stack = deployed.get(name)!;
  return !(stack instanceof Fault) && hasNoSchedule(loadBackupSpec(stack.declared), stack.file.document.backup ?? null);
}

/** Whether the stack may have archives. A damaged archive counts for every stack, because its stack is unknown. */
const hasArchives = ({ ctx, archives }: Run, stack: string): boolean =>
  archives.some(({ kind }) => kind === 'damaged') ||
  countArchives(archives, stack) > 0 ||
  ctx.deps.state.stack.lastBackups.get(stack) !== null;

/** Throws the error of the first stack that could not be read. */
export const requireDeployed = (run: Run, names: readonly string[]): readonly Deployed[] =>
  names.map((name) => {
    const copy = run.deployed.get(name)!;
    if (copy instanceof Fault) throw copy;
    return copy;
  });

export async function surveyFile(run: Run, names: readonly string[]): Promise<FileSurvey> {
  const copies = requireDeployed(run, names);
  const stacks: Survey[] = [];
  for (const copy of copies) stacks.push(await surveyStack(run, copy));
  return {
    file: copies[0]!.file,
    stacks,
    hasArchives: names.some((name) => hasArchives(run, name)),
    hasSettingsFile: Boolean(run.ctx.deps.installation?.layout.settingsPath),
    hasRestic: run.resticProblem === null && !names.some((name) => run.withoutRestic.has(name)),
    setsSafeUpdates: readFleetDefault(run.checkout, 'safeUpdates') !== undefined,
    backupDefaults: readBackupDefaults(run.checkout),
  };
}

/** Lists what the stacks that are not examined mount, because they may own data that the others read. */
export async function listBystanders({ ctx, deployed }: Run, names: readonly string[]): Promise<readonly Claim[]> {
  const claims: Claim[] = [];
  for (const { stack, uses } of listFleetMounts(ctx.deps).filter(({ stack }) => names.includes(stack))) {
    const known = deployed.get(stack)!;
    const base = { stack, file: stack, isGeneral: false, isUndecided: true, preference: 8, holds: () => false };
    if (known instanceof Fault) {
      for (const { location, isWritable } of uses)
        if (location.swarmNode === undefined) claims.push({ ...base, address: location, isWritable });
      continue;
    }
    // A Swarm stack is skipped, because finding the node that has its data would take a full survey of the stack.
    if (known.next.subject.resolved.desired.swarm) continue;
    const isScheduled = known.next.settings.schedule !== undefined || known.declared.inheritsBackupSchedule === true;
    const resolve = createLinkResolver(known.next.dataCtx);
    for (const data of known.next.capture.locations)
      claims.push({
        ...base,
        address: await resolve(locateData(known.next, data, getNodeName(stack))),
        isWritable: listWriters(data.mounts).length > 0,
        isUndecided: data.verdict?.status !== 'excluded',
        holds: (path) =>
          isScheduled &&
          data.verdict?.status === 'captured' &&
          (path === '' || !isExcludedPath(data.capture?.exclude ?? [], path)),
      });
  }
  return claims;
}

async function surveyStack({ deployed, signal }: Run, { declared, file, next, model }: Deployed): Promise<Survey> {
  const neighbours = [...deployed.values()].flatMap((other) =>
    other instanceof Fault || other.declared === declared || other.declared.node !== declared.node
      ? []
      : [other.folders],
  );
  const databases = listDatabases({ layout: declared.layout, databases: file.document.databases });
  return {
    declared,
    places: await surveyPlaces({ next, model, neighbours, signal, settings: [next.settings, declared.backup ?? {}] }),
    servers: await surveyServers(next, model, databases, signal),
  };
}

export const countArchives = (archives: readonly ArchiveStoreEntry[], stack: string): number =>
  archives.filter((entry) => entry.kind === 'archive' && entry.stack === stack).length;

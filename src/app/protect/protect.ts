// Proposes the settings that get the data of the deployed stacks backed up. It writes nothing and stops nothing.
import { forEachConcurrently } from '../../core/async/concurrency.ts';
import type { ComposeProject } from '../../core/compose/project.ts';
import { listDatabases } from '../../core/databases/declared.ts';
import { isEngineUnavailable } from '../../core/engine-availability.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import type { Checkout } from '../../core/init/checkout.ts';
import { isStrictlyWithin } from '../../core/paths.ts';
import { plural } from '../../core/plural.ts';
import type { Claim } from '../../core/protect/assign-owners.ts';
import { classifyPlace, isDispensable } from '../../core/protect/classify.ts';
import type { FileChange, FileEdit, ProtectReport, StackReport, StoreRoom } from '../../core/protect/report.ts';
import { editYaml, type YamlEdit } from '../../core/spec/edit-yaml.ts';
import { type BackupConfig, isOptedOut as hasNoSchedule, mergeBackupSettings } from '../../core/spec/kinds/backup.ts';
import type { Stack } from '../../core/spec/kinds/stack.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { stackNotDeployedFault } from '../../core/spec/unknown-stack.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { requireArchiveTools } from '../../operations/archive/read-archive.ts';
import { listWriters } from '../../operations/backup/capture/live-mounts.ts';
import { type NextBackup, planNextBackup } from '../../operations/backup/capture/plan-capture.ts';
import { createLinkResolver } from '../../operations/backup/capture/resolve-links.ts';
import type { OperationContext } from '../../operations/context.ts';
import { loadBackupSpec } from '../../operations/hooks/backup-spec.ts';
import { InvalidStack } from '../../operations/resolve/invalid-stack.ts';
import { isExcludedPath } from '../../operations/restore/switch/excluded-paths.ts';
import { readCurrentFleet } from '../../operations/source/current-fleet.ts';
import { listFleetMounts } from '../../operations/storage/fleet-mounts.ts';
import type { ArchiveStoreEntry } from '../../ports/archive-store.ts';
import { isInInventory, listInventory } from '../../state/inventory.ts';
import { isTemporaryStack } from '../../state/synthetic-commits.ts';
import type { Call, Detailed } from '../call.ts';
import { requireStack } from '../stacks/lookup.ts';
import { type FleetProposal, proposeFleetDefaults } from './fleet-defaults.ts';
import { extendList, type FileSurvey, type Proposal, proposeSettings, type Survey } from './propose-settings.ts';
import { isBackedUp, reportStack } from './report-stack.ts';
import { sharePlaces } from './share-places.ts';
import {
  EMPTY_STACK,
  locateStackFile,
  readFleetDefault,
  readStackFile,
  requireValid,
  type StackFile,
} from './stack-file.ts';
import { locateData, readSigns, surveyPlaces } from './survey-places.ts';
import { surveyServers } from './survey-servers.ts';

const CONCURRENCY = 4;

export interface ProtectInput {
  readonly checkout: Checkout;
  /** Empty for all deployed stacks. */
  readonly stacks: readonly string[];
}

interface Deployed {
  readonly declared: LoadedStack;
  readonly file: StackFile;
  readonly next: NextBackup;
  readonly model: ComposeProject;
  /** The host folders to which the stack writes its data. */
  readonly folders: readonly string[];
}

interface Run {
  readonly ctx: OperationContext;
  readonly checkout: Checkout;
  readonly deployed: ReadonlyMap<string, Deployed | Fault>;
  readonly archives: readonly ArchiveStoreEntry[];
  readonly signal: AbortSignal;
}

type EditedFile = FileEdit & { readonly edits: readonly YamlEdit[] };
type ProposedFile = EditedFile & Proposal & { readonly reports: readonly StackReport[]; readonly document: Stack };

export async function proposeProtection(
  ctx: OperationContext,
  { checkout, stacks: selected }: ProtectInput,
  { signal, note }: Call,
): Promise<Detailed<ProtectReport, readonly FileEdit[]>> {
  for (const stack of selected) {
    await requireStack(ctx, stack);
    if (!isInInventory(ctx.deps, stack)) throw stackNotDeployedFault(stack);
  }
  const names = listInventory(ctx.deps)
    .flatMap((applied) => (isTemporaryStack(ctx.deps.state, applied) ? [] : applied.stack))
    .sort();
  if (names.length === 0) throw new Fault('NOT_FOUND', 'no stack is deployed yet; run `windlass apply` first');
  const declared = (await readCurrentFleet(ctx))?.fleet.stacks ?? new Map<string, LoadedStack>();
  const { store } = requireArchiveTools(ctx.deps).archives;
  const archives = await store.list();
  // The copies of a stack share its file, so none of them is decided without the others.
  const groups = [
    ...Map.groupBy(names, (name) =>
      declared.has(name) ? locateStackFile(checkout, declared.get(name)!) : name,
    ).values(),
  ].filter((copies) => selected.length === 0 || copies.some((name) => selected.includes(name)));
  note(`measuring the data of ${plural(groups.flat().length, 'stack')}`);
  const run = { ctx, checkout, archives, signal, deployed: await readDeployed(ctx, checkout, names, declared, signal) };
  const skipped: ProtectReport['skipped'][number][] = [];
  async function forEachFile<T, Result>(
    items: readonly T[],
    listCopies: (item: T) => readonly string[],
    work: (item: T) => Promise<Result>,
  ): Promise<readonly Result[]> {
    const outcomes = new Map<T, Result | Fault>();
    await forEachConcurrently(items, CONCURRENCY, async (item) => {
      outcomes.set(item, await work(item).catch((error: unknown) => toFault(error, signal)));
    });
    return items.flatMap((item): readonly Result[] => {
      const outcome = outcomes.get(item)!;
      if (!(outcome instanceof Fault)) return [outcome];
      skipped.push(...listCopies(item).map((stack) => ({ stack, code: outcome.code, message: outcome.message })));
      return [];
    });
  }
  const listCopies = ({ stacks }: FileSurvey): readonly string[] => stacks.map(({ declared }) => declared.name);
  const isWanted = (copies: readonly string[]): boolean => !copies.some((name) => isOptedOut(run, name));
  const surveyed = await forEachFile(
    groups.filter(isWanted),
    (copies) => copies,
    (copies) => surveyFile(run, copies),
  );
  const examined = surveyed.flatMap(listCopies);
  const bystanders = await listBystanders(
    run,
    names.filter((name) => !examined.includes(name) && !isOptedOut(run, name)),
  );
  const proposed = await forEachFile(sharePlaces(surveyed, bystanders), listCopies, (survey) =>
    proposeFile(run, survey),
  );
  // A default would also give backups to the stacks that were not selected, and stop their services.
  const fleet = selected.length > 0 ? { files: [], suggestions: [] } : proposeDefaults(run, declared, proposed);
  const stacks = proposed.flatMap(({ reports }) => reports).filter(({ places }) => places.length > 0);
  const files = [
    ...(await allowRoots(
      ctx,
      proposed.flatMap(({ roots }) => roots),
    )),
    ...fleet.files,
    ...proposed,
  ].filter(({ edits }) => edits.length > 0);
  return {
    result: {
      stacks,
      skipped: skipped.sort((a, b) => (a.stack < b.stack ? -1 : 1)),
      store: judgeRoom(stacks, archives, await store.freeBytes().catch(ignoreFault)),
      changes: files.map(toChange),
      suggestions: [
        ...proposed.flatMap(({ path, suggestions }) => suggestions.map((message) => ({ path, message }))),
        ...fleet.suggestions,
      ],
    },
    details: files,
  };
}

/** A stack that cannot be read does not hide the others. */
function toFault(error: unknown, signal: AbortSignal): Fault {
  if (error instanceof InvalidStack) return new Fault('EDIT_REFUSED', `the stack is invalid: ${error.message}`);
  if (error instanceof Fault && !signal.aborted) return error;
  throw error;
}

async function readDeployed(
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
    // Each attempt to reach a node may take a whole timeout, so there is only one.
    let outage: Fault | undefined;
    for (const name of onNode) {
      const found = outage ?? (await read(name).catch((error: unknown) => toFault(error, signal)));
      if (found instanceof Fault && isEngineUnavailable(found.code)) outage = found;
      deployed.set(name, found);
    }
    if (outage && ctx.nodeNames.length === 1) throw outage;
  });
  return deployed;
}

/** A stack with `backup.schedule: never` gets no proposal, and owns no data. */
function isOptedOut({ deployed }: Run, name: string): boolean {
  const stack = deployed.get(name)!;
  return !(stack instanceof Fault) && hasNoSchedule(loadBackupSpec(stack.declared), stack.file.document.backup ?? null);
}

/** A damaged archive may be of any stack. */
const hasArchives = ({ ctx, archives }: Run, stack: string): boolean =>
  archives.some(({ kind }) => kind === 'damaged') ||
  countArchives(archives, stack) > 0 ||
  ctx.deps.state.stack.lastBackups.get(stack) !== null;

async function surveyFile(run: Run, names: readonly string[]): Promise<FileSurvey> {
  const copies = names.map((name) => {
    const copy = run.deployed.get(name)!;
    if (copy instanceof Fault) throw copy;
    return copy;
  });
  const stacks: Survey[] = [];
  for (const copy of copies) stacks.push(await surveyStack(run, copy));
  return {
    file: copies[0]!.file,
    stacks,
    hasArchives: names.some((name) => hasArchives(run, name)),
    hasSettingsFile: Boolean(run.ctx.deps.installation?.layout.settingsPath),
    setsSafeUpdates: readFleetDefault(run.checkout, 'safeUpdates') !== undefined,
    backupDefaults: readFleetDefault(run.checkout, 'backup') as BackupConfig | undefined,
  };
}

/** Lists what the stacks that are not examined mount, because they may own data that the others read. */
async function listBystanders({ ctx, deployed }: Run, names: readonly string[]): Promise<readonly Claim[]> {
  const claims: Claim[] = [];
  for (const { stack, uses } of listFleetMounts(ctx.deps).filter(({ stack }) => names.includes(stack))) {
    const known = deployed.get(stack)!;
    const base = { stack, file: stack, isGeneral: false, preference: 8, holds: () => false };
    if (known instanceof Fault) {
      for (const { location, isWritable } of uses)
        if (location.swarmNode === undefined) claims.push({ ...base, address: location, isWritable });
      continue;
    }
    // Only a survey finds the Swarm node that has the data.
    if (known.next.subject.resolved.desired.swarm) continue;
    const isScheduled = known.next.settings.schedule !== undefined || known.declared.inheritsBackupSchedule === true;
    const resolve = createLinkResolver(known.next.dataCtx);
    for (const data of known.next.capture.locations)
      claims.push({
        ...base,
        address: await resolve(locateData(known.next, data, getNodeName(stack))),
        isWritable: listWriters(data.mounts).length > 0,
        holds: (path) =>
          isScheduled &&
          data.verdict?.status === 'captured' &&
          (path === '' || !isExcludedPath(data.capture?.exclude ?? [], path)),
      });
  }
  return claims;
}

async function proposeFile({ ctx, signal }: Run, survey: FileSurvey): Promise<ProposedFile> {
  const { file, backupDefaults } = survey;
  const proposal = proposeSettings(survey);
  const after = editYaml(file.path, file.text ?? EMPTY_STACK, proposal.edits);
  const document = requireValid('Stack', file.path, after);
  const reports: StackReport[] = [];
  for (const stack of survey.stacks)
    reports.push(await reportStack(ctx, stack, proposal, { document, backupDefaults }, signal));
  return { ...proposal, path: file.path, before: file.text, after, document, reports };
}

function proposeDefaults(
  run: Run,
  declared: ReadonlyMap<string, LoadedStack>,
  proposed: readonly ProposedFile[],
): FleetProposal {
  const unscheduled = [...declared.values()].flatMap(({ name, ...stack }) => {
    const file = proposed.find(({ reports }) => reports.some((report) => report.stack === name));
    const known = run.deployed.get(name);
    const own = (file?.document ?? (known instanceof Fault ? undefined : known?.file.document) ?? stack).backup;
    const isScheduled = (own?.schedule ?? loadBackupSpec(declared.get(name)!)?.schedule) !== undefined;
    const hasOwnArchives =
      countArchives(run.archives, name) > 0 || run.ctx.deps.state.stack.lastBackups.get(name) !== null;
    return !isScheduled && hasOwnArchives ? name : [];
  });
  try {
    return proposeFleetDefaults(run.checkout, unscheduled);
  } catch (error) {
    if (!(error instanceof Fault)) throw error;
    const message = `set \`defaults.backup.schedule\` to back up new stacks; ${error.message}`;
    return { files: [], suggestions: [{ path: 'fleet.yaml', message }] };
  }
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

/** Each root is a mounted folder itself. A common parent would let a later commit have its other folders read. */
async function allowRoots(
  { deps: { installation } }: OperationContext,
  roots: readonly string[],
): Promise<readonly EditedFile[]> {
  const path = installation?.layout.settingsPath;
  if (!installation || !path || roots.length === 0) return [];
  const { text, config } = await installation.readSettings();
  const outermost = roots.filter((root) => !roots.some((other) => isStrictlyWithin(root, other)));
  const edits = extendList(['archives', 'hostRoots'], config?.archives?.hostRoots, outermost);
  const after = editYaml(path, text, edits);
  requireValid('Controller', path, after);
  // The user confirms the new roots, which would be lost among the present ones.
  return [{ path, before: text, after, edits: extendList(['archives', 'hostRoots'], [], outermost) }];
}

const toChange = ({ path, edits }: EditedFile): FileChange => ({
  path,
  settings: Object.fromEntries(edits.map((edit) => [edit.path.join('.'), edit.value])),
});

const countArchives = (archives: readonly ArchiveStoreEntry[], stack: string): number =>
  archives.filter((entry) => entry.kind === 'archive' && entry.stack === stack).length;

function judgeRoom(
  stacks: readonly StackReport[],
  archives: readonly ArchiveStoreEntry[],
  freeBytes: number | null,
): StoreRoom {
  let [backupBytes, retainedBytes] = [0, 0];
  const complete = archives.filter((entry) => !('partial' in entry));
  for (const { stack, sizeBytes, keptArchives } of stacks) {
    backupBytes += sizeBytes;
    // Retention runs after a backup, so one more archive must fit.
    retainedBytes += sizeBytes * (1 + Math.max(0, (keptArchives ?? 0) - countArchives(complete, stack)));
  }
  const unmeasuredPlaces = stacks
    .flatMap(({ places }) => places)
    .filter((place) => isBackedUp(place) && place.sizeBytes === null).length;
  const room = { freeBytes, backupBytes, retainedBytes, unmeasuredPlaces };
  if (freeBytes !== null && freeBytes < retainedBytes)
    return { ...room, verdict: freeBytes < backupBytes ? 'too-small' : 'tight' };
  return { ...room, verdict: freeBytes === null || unmeasuredPlaces > 0 ? 'unknown' : 'enough' };
}

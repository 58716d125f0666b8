// Proposes the settings that get the data of the deployed stacks backed up. It writes nothing and stops nothing.
import { forEachConcurrently } from '../../core/async/concurrency.ts';
import type { ComposeProject } from '../../core/compose/project.ts';
import { listDatabases } from '../../core/databases/declared.ts';
import { isEngineUnavailable } from '../../core/engine-availability.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import type { Checkout } from '../../core/init/checkout.ts';
import { isStrictlyWithin } from '../../core/paths.ts';
import { plural } from '../../core/plural.ts';
import { classifyPlace, isDispensable } from '../../core/protect/classify.ts';
import type { FileChange, FileEdit, ProtectReport, StackReport, StoreRoom } from '../../core/protect/report.ts';
import { editYaml, type YamlEdit } from '../../core/spec/edit-yaml.ts';
import { mergeBackupSettings } from '../../core/spec/kinds/backup.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { stackNotDeployedFault } from '../../core/spec/unknown-stack.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { requireArchiveTools } from '../../operations/archive/read-archive.ts';
import { listWriters } from '../../operations/backup/capture/live-mounts.ts';
import { type NextBackup, planNextBackup } from '../../operations/backup/capture/plan-capture.ts';
import type { OperationContext } from '../../operations/context.ts';
import { loadBackupSpec } from '../../operations/hooks/backup-spec.ts';
import { InvalidStack } from '../../operations/resolve/invalid-stack.ts';
import { readCurrentFleet } from '../../operations/source/current-fleet.ts';
import type { ArchiveStoreEntry } from '../../ports/archive-store.ts';
import { isInInventory, listInventory } from '../../state/inventory.ts';
import { isTemporaryStack } from '../../state/synthetic-commits.ts';
import type { Call, Detailed } from '../call.ts';
import { requireStack } from '../stacks/lookup.ts';
import { extendList, type Proposal, proposeSettings, type Survey } from './propose-settings.ts';
import { isBackedUp, reportStack } from './report-stack.ts';
import {
  EMPTY_STACK,
  locateStackFile,
  readStackFile,
  requireValid,
  type StackFile,
  setsFleetDefault,
} from './stack-file.ts';
import { readSigns, surveyPlaces } from './survey-places.ts';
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
type ProposedFile = EditedFile & Proposal & { readonly reports: readonly StackReport[] };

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
  const outcomes = new Map<readonly string[], ProposedFile | Fault>();
  await forEachConcurrently(groups, CONCURRENCY, async (copies) => {
    outcomes.set(copies, await proposeFile(run, copies).catch((error: unknown) => toFault(error, signal)));
  });

  const proposed: ProposedFile[] = [];
  const skipped: ProtectReport['skipped'][number][] = [];
  for (const copies of groups) {
    const outcome = outcomes.get(copies)!;
    if (outcome instanceof Fault)
      skipped.push(...copies.map((stack) => ({ stack, code: outcome.code, message: outcome.message })));
    else proposed.push(outcome);
  }
  const stacks = proposed.flatMap(({ reports }) => reports).filter(({ places }) => places.length > 0);
  const files = [
    ...(await allowRoots(
      ctx,
      proposed.flatMap(({ roots }) => roots),
    )),
    ...proposed,
  ].filter(({ edits }) => edits.length > 0);
  return {
    result: {
      stacks,
      skipped,
      store: judgeRoom(stacks, archives, await store.freeBytes().catch(ignoreFault)),
      changes: files.map(toChange),
      suggestions: proposed.flatMap(({ path, suggestions }) => suggestions.map((message) => ({ path, message }))),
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

async function proposeFile(run: Run, names: readonly string[]): Promise<ProposedFile> {
  const {
    ctx: { deps },
    checkout,
    archives,
    signal,
  } = run;
  const copies = names.map((name) => {
    const copy = run.deployed.get(name)!;
    if (copy instanceof Fault) throw copy;
    return copy;
  });
  const surveys: Survey[] = [];
  for (const copy of copies) surveys.push(await surveyStack(run, copy));
  const { file } = copies[0]!;
  const proposal = proposeSettings(file, surveys, {
    // A damaged archive may be of any stack.
    hasArchives:
      archives.some(({ kind }) => kind === 'damaged') ||
      names.some((name) => countArchives(archives, name) > 0 || deps.state.stack.lastBackups.get(name) !== null),
    hasSettingsFile: Boolean(deps.installation?.layout.settingsPath),
    setsSafeUpdates: setsFleetDefault(checkout, 'safeUpdates'),
  });
  const after = editYaml(file.path, file.text ?? EMPTY_STACK, proposal.edits);
  const document = requireValid('Stack', file.path, after);
  const reports: StackReport[] = [];
  for (const survey of surveys) reports.push(await reportStack(run.ctx, survey, proposal, document, signal));
  return { ...proposal, path: file.path, before: file.text, after, reports };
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

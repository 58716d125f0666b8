// Proposes the settings that get the data of the deployed stacks backed up. It writes nothing and stops nothing.
import { forEachConcurrently } from '../../core/async/concurrency.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import type { Checkout } from '../../core/init/checkout.ts';
import { isStrictlyWithin } from '../../core/paths.ts';
import { plural } from '../../core/plural.ts';
import { isBackedUp, judgeRoom } from '../../core/protect/judge-room.ts';
import type { FileChange, FileEdit, ProtectReport, StackReport } from '../../core/protect/report.ts';
import { findSharedTime } from '../../core/protect/share-schedules.ts';
import { editYaml, type YamlEdit } from '../../core/spec/edit-yaml.ts';
import type { Stack } from '../../core/spec/kinds/stack.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { stackNotDeployedFault } from '../../core/spec/unknown-stack.ts';
import { requireArchiveTools } from '../../operations/archive/read-archive.ts';
import type { OperationContext } from '../../operations/context.ts';
import { loadBackupSpec } from '../../operations/hooks/backup-spec.ts';
import { findUsedDatabases } from '../../operations/links/database-uses.ts';
import { readCurrentFleet } from '../../operations/source/current-fleet.ts';
import { isInInventory, listInventory } from '../../state/inventory.ts';
import { isTemporaryStack } from '../../state/synthetic-commits.ts';
import type { Call, Detailed } from '../call.ts';
import { requireStack } from '../stacks/lookup.ts';
import { type FleetProposal, proposeFleetDefaults } from './fleet-defaults.ts';
import { type GuardProposal, proposeGuard } from './guard-updates.ts';
import { extendList, type FileSurvey, type Proposal, proposeSettings } from './propose-settings.ts';
import { reportStack } from './report-stack.ts';
import { sharePlaces } from './share-places.ts';
import { EMPTY_STACK, locateStackFile, readFleet, requireValid } from './stack-file.ts';
import { listUnaskedStacks } from './survey-answers.ts';
import { listResticObstacles } from './survey-restic.ts';
import {
  CONCURRENCY,
  countArchives,
  isOptedOut,
  listBystanders,
  type Run,
  readDeployed,
  requireDeployed,
  surveyFile,
  toFault,
} from './survey-stacks.ts';

export interface ProtectInput {
  readonly checkout: Checkout;
  /** Empty for all deployed stacks. */
  readonly stacks: readonly string[];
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
  const backend = requireArchiveTools(ctx.deps).archives;
  const { store } = backend;
  const archives = await store.list();
  // A stack that runs on several nodes has one settings file, so selecting it on one node selects it on all.
  const groups = [
    ...Map.groupBy(names, (name) =>
      declared.has(name) ? locateStackFile(checkout, declared.get(name)!) : name,
    ).values(),
  ].filter((copies) => selected.length === 0 || copies.some((name) => selected.includes(name)));
  note(`measuring the data of ${plural(groups.flat().length, 'stack')}`);
  const deployed = await readDeployed(ctx, checkout, names, declared, signal);
  const resticProblem = await backend.findResticProblem(signal);
  const resticObstacles = resticProblem === null ? await listResticObstacles(ctx, groups.flat(), signal) : [];
  const withoutRestic = new Set(resticObstacles.flatMap(({ stacks }) => stacks));
  const run = { ctx, checkout, archives, signal, deployed, resticProblem, withoutRestic };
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
  for (const name of groups.filter((copies) => !isWanted(copies)).flat())
    note(`skipping the backups of ${name}, which has \`backup.schedule: never\``);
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
  const surveys = await addSharedTimes(run, sharePlaces(surveyed, bystanders));
  const proposed = await forEachFile(surveys, listCopies, (survey) => proposeFile(run, survey));
  // Defaults for fleet.yaml are proposed only if no stacks are named, because they would also give backups to the other
  // stacks, and so stop their services.
  const fleet = selected.length > 0 ? { files: [], suggestions: [] } : proposeDefaults(run, declared, proposed);
  const stacks = proposed.flatMap(({ reports }) => reports).filter(({ places }) => places.length > 0);
  const guarded = await forEachFile(
    groups.filter((copies) => !skipped.some(({ stack }) => copies.includes(stack))),
    (copies) => copies,
    (copies) => guardFile(run, copies, proposed, fleet.files[0]?.after),
  );
  const files = [
    ...(await allowRoots(
      ctx,
      proposed.flatMap(({ roots }) => roots),
    )),
    ...fleet.files,
    ...guarded,
    ...proposed.filter(({ path }) => !guarded.some((file) => file.path === path)),
  ].filter(({ edits }) => edits.length > 0);
  const complete = archives.filter((entry) => !('partial' in entry));
  return {
    result: {
      stacks,
      skipped: skipped.sort((a, b) => (a.stack < b.stack ? -1 : 1)),
      unasked: await listUnaskedStacks(
        run,
        stacks.map(({ stack }) => stack),
      ),
      unguarded: guarded.flatMap(({ unguarded }) => unguarded),
      unsafeRollbacks: guarded.flatMap(({ unsafeRollbacks }) => unsafeRollbacks),
      store: judgeRoom(stacks, (stack) => countArchives(complete, stack), await store.freeBytes().catch(ignoreFault)),
      resticProblem: resticProblem ?? null,
      resticObstacles,
      changes: files.map(toChange),
      suggestions: [
        ...proposed.flatMap(({ path, suggestions }) => suggestions.map((message) => ({ path, message }))),
        ...fleet.suggestions,
      ],
    },
    details: files,
  };
}

/** The links are taken from all deployed stacks, so that a stack gets the same time if it is protected alone. */
async function addSharedTimes(run: Run, surveys: readonly FileSurvey[]): Promise<readonly FileSurvey[]> {
  const { ctx, signal } = run;
  const files = new Map(
    [...run.deployed].flatMap(([name, copy]) => (copy instanceof Fault ? [] : [[name, copy.file]])),
  );
  const links: [string, string][] = [];
  for (const [name, { path }] of files) {
    const applied = ctx.deps.store.applied(name);
    const uses = applied && (await findUsedDatabases(ctx.forStack(name), applied, signal).catch(ignoreFault));
    for (const provider of (uses ?? []).flatMap((use) => files.get(use.provider) ?? []))
      links.push([path, provider.path]);
  }
  const schedules = new Map([...files.values()].map(({ path, document }) => [path, document.backup?.schedule]));
  return surveys.map((survey) => ({ ...survey, sharedTime: findSharedTime(survey.file.path, links, schedules) }));
}

async function proposeFile(run: Run, survey: FileSurvey): Promise<ProposedFile> {
  const { file, backupDefaults } = survey;
  const proposal = proposeSettings(survey);
  const after = editYaml(file.path, file.text ?? EMPTY_STACK, proposal.edits);
  const document = requireValid('Stack', file.path, after);
  const reports: StackReport[] = [];
  for (const stack of survey.stacks)
    reports.push(await reportStack(run, stack, proposal, { document, backupDefaults }));
  return { ...proposal, path: file.path, before: file.text, after, document, reports };
}

/** Adds the guard against bad updates to a stack's proposed file. `fleetText` is the proposed fleet.yaml, if any. */
async function guardFile(
  run: Run,
  names: readonly string[],
  proposed: readonly ProposedFile[],
  fleetText: string | undefined,
): Promise<EditedFile & GuardProposal> {
  const copies = requireDeployed(run, names);
  const { file } = copies[0]!;
  const {
    edits: earlier = [],
    reports = [],
    document = file.document,
  } = proposed.find(({ path }) => path === file.path) ?? {};
  const guard = await proposeGuard(run, {
    copies,
    document,
    fleet: readFleet(run.checkout, fleetText),
    backedUp: reports.flatMap(({ stack, places }) => (places.some(isBackedUp) ? stack : [])),
  });
  const edits = [...earlier, ...guard.edits];
  return {
    ...guard,
    edits,
    path: file.path,
    before: file.text,
    after: editYaml(file.path, file.text ?? EMPTY_STACK, edits),
  };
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
    return proposeFleetDefaults(run.checkout, unscheduled, run.resticProblem === null && run.withoutRestic.size === 0);
  } catch (error) {
    if (!(error instanceof Fault)) throw error;
    const message = `set \`defaults.backup.schedule\` to back up new stacks; ${error.message}`;
    return { files: [], suggestions: [{ path: 'fleet.yaml', message }] };
  }
}

/**
 * Adds the mounted folders to `archives.hostRoots` one by one. Allowing a common parent instead would let a later
 * commit back up, and so read, the other folders in that parent.
 */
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
  // The reported edit lists only the new roots, so that the user sees what they are asked to confirm.
  return [{ path, before: text, after, edits: extendList(['archives', 'hostRoots'], [], outermost) }];
}

const toChange = ({ path, edits }: EditedFile): FileChange => ({
  path,
  settings: Object.fromEntries(edits.map((edit) => [edit.path.join('.'), edit.value])),
});

// Plans what the controller would do after the merge of a pull request, using only the restricted dependencies of
// restricted-ports.ts.

import { resolve } from 'node:path';
import { mapTexts, type PlanReport, type StackReport } from '../../core/markdown/plan.ts';
import { formatBackupStops } from '../../core/plan/backup-stops.ts';
import { listSettingChanges } from '../../core/plan/setting-changes.ts';
import { isDeclared, listChangedStacks, listDeclared, listOwnedPaths } from '../../core/preview/changed-stacks.ts';
import { findNotPreviewed, notPreviewed } from '../../core/preview/not-previewed.ts';
import { Placeholders } from '../../core/preview/placeholders.ts';
import { UNCOMPARED } from '../../core/preview/rebase-desired.ts';
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import { readHoldFacts } from '../../core/start-check/stake.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { listInventory } from '../../state/inventory.ts';
import { listBackupStakes } from '../deploy/steps/safeguards.ts';
import { previewHooks } from '../hooks/due-phases.ts';
import { planPrune } from '../lifecycle/prune-plan.ts';
import type { SectionInput } from '../pull-requests/section.ts';
import { listStoppedByBackup } from '../rehearse/preview-stops.ts';
import type { StackEvaluation } from '../resolve/evaluated-stack.ts';
import { getEvaluatedStack } from '../resolve/evaluated-stack.ts';
import { ignoreUnresolved } from '../resolve/invalid-stack.ts';
import { FleetReader } from '../source/fleet-reader.ts';
import { mergeInMemory } from './merged-source.ts';
import { PlaceholderPorts } from './placeholder-ports.ts';
import { PreviewNodes } from './preview-nodes.ts';
import { reportHolds } from './report-holds.ts';
import { addSettings, reportNotPreviewed, reportRemoval, reportStack } from './report-stack.ts';
import { restrictDependencies } from './restricted-ports.ts';
import { usesChangedFile } from './tracked-inputs.ts';

const MAX_CHANGED_PATHS = 5_000;
const MAX_STACKS = 100;

/** Returns null if no stack changes. Throws NOT_PREVIEWED if nothing can be previewed. */
export async function previewMerge(input: SectionInput): Promise<PlanReport | null> {
  const { ctx, snapshot: current, head, changedPaths, signal } = input;
  if (changedPaths.length > MAX_CHANGED_PATHS) throw notPreviewed('the pull request changes more than 5,000 files');
  const merge = await mergeInMemory({ ...input, target: current.listing });
  const deps = restrictDependencies(ctx.deps, merge.source, signal);
  // The placeholders differ for each head commit, so that the author cannot use what a pull request comment reveals
  // about them to craft the next commit.
  const placeholders = new Placeholders(`${deps.state.controller.salt.get()} ${head}`);
  const scope = {
    placeholders,
    source: deps.source,
    listing: await deps.source.list(merge.commit),
    realFleet: current.fleet,
  };
  const { hostFiles, providers, guessed } = new PlaceholderPorts(ctx.deps, scope);
  const reader = new FleetReader({ ...deps, hostFiles, providers });
  // The tracked branch gets the same placeholders, so that only the pull request's own effects differ.
  const tracked = await reader.read(current.revision.commit);
  const before = tracked.fleet;
  const snapshot = await reader.read(merge.commit);
  const { fleet } = snapshot;
  const known = new Set([...current.fleet.diagnostics, ...before.diagnostics].map((item) => JSON.stringify(item)));
  const diagnostics = fleet.diagnostics.filter((diagnostic) => !known.has(JSON.stringify(diagnostic)));
  const denied = findNotPreviewed(diagnostics);
  if (denied) throw notPreviewed(denied.summary);
  const { declared, removed, configured, unloadable } = selectStacks(input, before, fleet);
  if ([declared, removed, configured, unloadable, diagnostics].every(({ length }) => length === 0)) return null;

  const nodes = new PreviewNodes(ctx, deps, reader, scope, signal);
  const { evaluations, unreachable } = await nodes.evaluate(declared.slice(0, MAX_STACKS), snapshot);
  const isIncomplete = declared.length + unloadable.length > evaluations.filter(getEvaluatedStack).length;
  const isGuessed = (path: string): boolean => guessed.has(resolve(hostFiles.overlay ?? '/', path));
  const held = evaluations.flatMap((one) =>
    listStakes(one).length > 0 && before.stacks.has(one.name) ? one.name : [],
  );
  const unmerged = await new PreviewNodes(ctx, deps, reader, scope, signal).evaluate(held, tracked);
  const listKnownStakes = (stack: string) =>
    unmerged.evaluations.filter(({ name }) => name === stack).flatMap(listStakes);
  const context = { deps, nodes, placeholders, isGuessed, isIncomplete, listKnownStakes };
  const stacks: readonly StackReport[] = [
    ...(await Promise.all(evaluations.map((one) => addBackupStops(input, reportStack(context, one), one)))),
    ...configured.map((name): StackReport => ({ name, outcome: 'unchanged' })),
    ...unloadable.map((name) => reportNotPreviewed(name, 'it cannot be loaded without its private files')),
    ...unreachable.map((name) => reportNotPreviewed(name, `node ${getNodeName(name)} is unreachable`)),
    ...declared.slice(MAX_STACKS).map((name) => reportNotPreviewed(name, `a preview covers ${MAX_STACKS} stacks`)),
  ];
  const completed: StackReport[] = [];
  for (const stack of stacks) {
    const evaluated = evaluations.flatMap((item) => (item.name === stack.name && getEvaluatedStack(item)) || [])[0];
    const report = addSettings(deps, stack, { before, after: fleet }, evaluated && nodes.findPrediction(evaluated));
    completed.push(evaluated ? await reportHolds(input, nodes, evaluated, report) : report);
  }
  signal.throwIfAborted();
  const inventory = new Map(listInventory(deps).map((applied) => [applied.stack, applied]));
  const { guard } = planPrune(deps, fleet, [...inventory.values()]);
  const report = {
    diagnostics,
    warnings:
      guard !== null && removed.length > 0 ? [`nothing is removed until \`windlass prune\` is run: ${guard}`] : [],
    stacks: [...completed, ...removed.map((name) => reportRemoval(name, inventory.get(name)))],
  };
  return mapTexts(report, (text) => placeholders.explain(text).replaceAll(UNCOMPARED, ''));
}

const listStakes = (evaluation: StackEvaluation): readonly string[] =>
  (evaluation.kind === 'refused' && readHoldFacts(evaluation.fault)?.stakes) || [];

/**
 * Adds which services the update's backup would stop, and whether it would lack data. The backup is planned from the
 * deployed stack, so nothing from the pull request reaches the real engine or secrets.
 */
async function addBackupStops(
  { ctx, signal }: SectionInput,
  report: StackReport,
  evaluation: StackEvaluation,
): Promise<StackReport> {
  if (evaluation.kind !== 'evaluated' || report.outcome !== 'changed') return report;
  if (!previewHooks(evaluation).some(({ actions }) => actions.includes('backup'))) return report;
  const { stops, mayKeepRunning } = await listStoppedByBackup(ctx, report.name, signal);
  const notes = stops.length > 0 ? [`The backup ${formatBackupStops(stops, mayKeepRunning)}.`] : [];
  const own = ctx.forStack(report.name);
  const stakes = await listBackupStakes({ ctx: own, deps: own.deps }, evaluation, signal, true).catch(ignoreUnresolved);
  // A stake's message is not quoted, because it may name a private path.
  if (stakes?.length)
    notes.push(
      `The update will be held with \`BACKUP_INCOMPLETE\`, because its backup lacks data that it can change. \`windlass backups coverage ${report.name}\` names that data.`,
    );
  return notes.length > 0 ? { ...report, notes: [...(report.notes ?? []), ...notes] } : report;
}

interface Selection {
  /** The stacks to evaluate. */
  readonly declared: readonly string[];
  readonly removed: readonly string[];
  /** The stacks whose only changes are settings that neither Compose nor the engine has to check. */
  readonly configured: readonly string[];
  /**
   * The stacks that the controller can load with the real private values, but the preview cannot load with
   * placeholders.
   */
  readonly unloadable: readonly string[];
}

function selectStacks(
  { ctx, snapshot, changedPaths }: SectionInput,
  before: LoadedFleet,
  after: LoadedFleet,
): Selection {
  const real = snapshot.fleet;
  const changed = new Set(listChangedStacks(before, after));
  const isTouched = (fleet: LoadedFleet, name: string): boolean => listOwnedPaths(fleet, name, changedPaths).length > 0;
  const listErrors = ({ broken }: LoadedFleet, name: string): string =>
    JSON.stringify(broken.get(name)?.map(({ code, summary }) => [code, summary]));
  const unloadable = [...real.stacks.keys()].filter(
    (name) =>
      !before.stacks.has(name) &&
      !after.stacks.has(name) &&
      listErrors(before, name) === listErrors(after, name) &&
      (changed.has(name) || isTouched(real, name)),
  );
  const configured: string[] = [];
  for (const name of listDeclared(after)) {
    const [old, stack] = [before.stacks.get(name), after.stacks.get(name)];
    const settings = old && stack ? listSettingChanges(old, stack) : [];
    const deployed = ctx.deps.store.applied(name)?.desired;
    if (
      settings.some(({ path }) => /^(?:hooks|jobs|backup|adopt|onDataLeft)/.test(path)) ||
      // A stack that was invalid and keeps the same errors does not count as changed. If the pull request touches its
      // files, it is evaluated anyway, so that the check does not pass.
      (!stack && !real.stacks.has(name) && isTouched(after, name)) ||
      // The real value of a private variable may make the stack use a changed file, which its placeholder does not.
      (stack && isTouched(real, name) && !isTouched(before, name)) ||
      (stack &&
        (deployed?.hasPrivateEnv || deployed?.hostInputs) &&
        usesChangedFile(ctx.deps.settings, deployed, changedPaths))
    )
      changed.add(name);
    else if (settings.length > 0 && !changed.has(name)) configured.push(name);
  }
  const names = [...changed].filter((name) => !unloadable.includes(name)).sort();
  return {
    declared: names.filter((name) => isDeclared(after, name)),
    removed: names.filter((name) => !isDeclared(after, name)),
    configured,
    unloadable,
  };
}

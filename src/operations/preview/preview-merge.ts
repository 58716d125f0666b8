// Plans what the controller would do after the merge of a pull request, using only the restricted ports.

import type { PlanReport } from '../../core/markdown/plan.ts';
import { isDeclared, listChangedStacks } from '../../core/preview/changed-stacks.ts';
import { findNotPreviewed, notPreviewed } from '../../core/preview/not-previewed.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { listInventory } from '../../state/inventory.ts';
import { planPrune } from '../lifecycle/prune-plan.ts';
import type { SectionInput } from '../pull-requests/section.ts';
import { getEvaluatedStack } from '../resolve/evaluated-stack.ts';
import { FleetReader } from '../source/fleet-reader.ts';
import { mergeInMemory } from './merged-source.ts';
import { PreviewNodes } from './preview-nodes.ts';
import { reportNotPreviewed, reportRemoval, reportStack } from './report-stack.ts';
import { restrictDependencies } from './restricted-ports.ts';

const MAX_CHANGED_PATHS = 5_000;
const MAX_STACKS = 30;

/** Returns null if no stack changes. Throws NOT_PREVIEWED if nothing can be previewed. */
export async function previewMerge(input: SectionInput): Promise<PlanReport | null> {
  const { ctx, snapshot: current, changedPaths, signal } = input;
  if (changedPaths.length > MAX_CHANGED_PATHS) throw notPreviewed('the pull request changes more than 5,000 files');
  const merge = await mergeInMemory({ ...input, target: current.listing });
  const deps = restrictDependencies(ctx.deps, merge.source, signal);
  const reader = new FleetReader(deps);
  const snapshot = await reader.read(merge.commit);
  const { fleet } = snapshot;
  const known = new Set(current.fleet.diagnostics.map((diagnostic) => JSON.stringify(diagnostic)));
  const diagnostics = fleet.diagnostics.filter((diagnostic) => !known.has(JSON.stringify(diagnostic)));
  const denied = findNotPreviewed(diagnostics);
  if (denied) throw notPreviewed(denied.summary);
  const changed = listChangedStacks(current.fleet, fleet, changedPaths);
  if (changed.length + diagnostics.length === 0) return null;

  const declared = changed.filter((name) => isDeclared(fleet, name));
  const removed = changed.filter((name) => !isDeclared(fleet, name));
  const selected = declared.slice(0, MAX_STACKS);
  const nodes = new PreviewNodes(ctx, deps, reader, signal);
  const { evaluations, unreachable } = await nodes.evaluate(selected, snapshot);

  const isIncomplete = declared.length > evaluations.filter(getEvaluatedStack).length;
  const inventory = listInventory(deps);
  const { guard } = planPrune(fleet, inventory, deps.settings.pruneLimit);
  return {
    diagnostics,
    warnings:
      guard !== null && removed.length > 0 ? [`nothing is removed until \`windlass prune\` is run: ${guard}`] : [],
    stacks: [
      ...evaluations.map((item) => reportStack({ deps, baselines: nodes.baselines, isIncomplete }, item)),
      ...unreachable.map((name) => reportNotPreviewed(name, `node ${getNodeName(name)} is unreachable`)),
      ...declared.slice(MAX_STACKS).map((name) => reportNotPreviewed(name, `a preview covers ${MAX_STACKS} stacks`)),
      ...removed.map((name) =>
        reportRemoval(
          name,
          inventory.find(({ stack }) => stack === name),
        ),
      ),
    ],
  };
}

// Formats a plan for `-o markdown`, with the renderer that the controller uses for pull requests.

import { listActiveStacks, type PlanOutline } from '../../app/deployments/plan-outline.ts';
import { listUnknownOnNode } from '../../app/deployments/plan-result.ts';
import type { Fault } from '../../core/fault.ts';
import { code, joinBlocks } from '../../core/markdown/markdown.ts';
import { formatPlanMarkdown, mapTexts, type StackReport } from '../../core/markdown/plan.ts';
import { formatBackupStops } from '../../core/plan/backup-stops.ts';
import { plural } from '../../core/plural.ts';
import type { Diagnostic } from '../../core/spec/diagnostic.ts';
import type { Io } from '../io.ts';
import { describePlannedRollback, formatClosedWindows, formatHold, formatRetainedStack } from './plan.ts';

const toDiagnostic = ({ code, message, help, data }: Fault): Diagnostic => ({
  severity: 'error',
  code,
  summary: message,
  help: typeof data['cure'] === 'string' ? data['cure'] : help,
});

const describeHooks = (view: PlanOutline, stack: string): string[] =>
  (view.hooks.get(stack) ?? []).map(
    ({ phase, when, actions, stops, mayKeepRunning }) =>
      `Hook ${phase} runs ${plural(actions.length, 'action')} ${when} the change.${stops ? ` Its backup ${formatBackupStops(stops, mayKeepRunning)}.` : ''}`,
  );

/** Returns null for a stack that is in sync. */
function reportStack(view: PlanOutline, stack: PlanOutline['evaluations'][number]): StackReport | null {
  const { name } = stack;
  if (stack.kind === 'invalid') return { name, outcome: 'invalid', diagnostics: stack.diagnostics };
  if (stack.kind === 'refused') {
    const diff = stack.evaluated?.diff;
    return { name, outcome: 'blocked', diagnostics: [toDiagnostic(stack.fault)], ...(diff ? { diff } : {}) };
  }
  const { diff } = stack;
  const hold = view.held.get(name);
  const hasChanges = diff.changes.length > 0;
  const isDeployed = view.work.includes(stack);
  const hasSettings = view.reviews?.some((review) => review.name === name && review.settings.length > 0) === true;
  if (!hasChanges && !hasSettings && !isDeployed && diff.warnings.length === 0) return null;
  const notes = describeHooks(view, name);
  if (hold) notes.push(`Not applied: ${formatHold(hold)}`);
  if (isDeployed && !hasChanges) notes.push(`The deploy is only ${stack.attempt ? 'finished' : 'recorded'}.`);
  return { name, outcome: hasChanges || hasSettings ? 'changed' : 'unchanged', diff, warnings: diff.warnings, notes };
}

function reportRemovals(view: PlanOutline): StackReport[] {
  const { removable, kept } = view.prunePlan;
  return [
    ...removable.map(({ stack }): StackReport => {
      const lostHooks = view.lostHooks.get(stack);
      const notes = [
        'Its containers and networks are removed, and its volumes are kept.',
        ...describeHooks(view, stack),
      ];
      return { name: stack, outcome: 'removed', warnings: lostHooks ? [lostHooks] : [], notes };
    }),
    ...kept.map(
      ({ stack }): StackReport => ({
        name: stack,
        outcome: 'removed',
        notes: [formatRetainedStack(stack, view.byRequest)],
      }),
    ),
  ];
}

export function formatPlanAsMarkdown(io: Pick<Io, 'redact'>, view: PlanOutline): string {
  const { snapshot, prunePlan, rejection, digest } = view;
  const stacks = listActiveStacks(view).flatMap((stack) => reportStack(view, stack) ?? []);
  const warnings = [...view.interrupted].map(([stack, work]) => `${stack} first finishes: ${work.join(', ')}`);
  for (const [node, { message }] of view.unreachable)
    warnings.push(`the state of ${listUnknownOnNode(view, node).join(', ')} is unknown: ${message}`);
  if (prunePlan.guard)
    warnings.push(`prune is blocked: ${prunePlan.guard}; run \`windlass prune --confirm ${prunePlan.digest}\``);
  if (view.dormant.length > 0) warnings.push(`suspended, and never deployed: ${view.dormant.join(', ')}`);
  warnings.push(...formatClosedWindows(view));
  const rollbacks = Object.entries(view.rollbacks ?? {});
  for (const [stack, rollback] of rollbacks)
    warnings.push(`${stack} is ${describePlannedRollback(stack, rollback).join('; ')}`);
  const reported = new Set([...stacks.map(({ name }) => name), ...rollbacks.map(([name]) => name)]);
  const inSync = listActiveStacks(view).length - reported.size;
  const report = {
    stacks: [...stacks, ...reportRemovals(view)].map((stack) => ({
      ...view.reviews?.find(({ name }) => name === stack.name),
      ...stack,
    })),
    diagnostics: [...snapshot.fleet.diagnostics, ...(rejection ? [toDiagnostic(rejection)] : [])],
    warnings,
  };
  return joinBlocks([
    formatPlanMarkdown(mapTexts(report, (text) => io.redact(text))),
    `Revision ${code(snapshot.revision.commit.slice(0, 12))}; ${inSync} in sync${digest ? `; digest ${code(digest)}` : ''}.`,
  ]);
}

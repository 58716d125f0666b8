// Formats a plan as text: the changes to each stack, a count of unchanged stacks, a summary and the digest.

import { countChanges, willDeploy } from '../../app/deployments/plan-changes.ts';
import {
  type EvaluatedOutline,
  type HandoverOutline,
  listActiveStacks,
  type PlannedRollback,
  type PlanOutline,
  type StackOutline,
  type Waiting,
} from '../../app/deployments/plan-outline.ts';
import { listUnknownOnNode } from '../../app/deployments/plan-result.ts';
import { oneLine } from '../../core/escape-text.ts';
import { formatBackupStops } from '../../core/plan/backup-stops.ts';
import { formatField, formatStackDiff } from '../../core/plan/format.ts';
import { RISK_LABELS, sortRisks } from '../../core/plan/review.ts';
import { plural } from '../../core/plural.ts';
import { hasErrors, sortDiagnosticsByPosition } from '../../core/spec/diagnostic.ts';
import { formatNameList } from '../../core/spec/suggest.ts';
import type { Hold } from '../../core/state/applied.ts';
import { formatRevision, formatVersionId } from '../../core/state/revision.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { RunRecord } from '../../core/status/event.ts';
import { shortenRevision } from '../../core/status/format-condition.ts';
import type { Painter, Style } from '../io.ts';
import { formatDiagnostic } from './diagnostic.ts';
import { formatFault } from './fault.ts';

const MARK_STYLES: Readonly<Record<string, Style>> = { '+': 'green', '-': 'red', '~': 'yellow', '!': 'red' };

export function formatPlan(io: Painter, view: PlanOutline, { showsDigest = true } = {}): string {
  const lines: string[] = [
    `revision ${formatRevision(view.snapshot.revision)}  ${oneLine(view.snapshot.revision.subject)}`,
    '',
  ];
  for (const diagnostic of sortDiagnosticsByPosition(view.snapshot.fleet.diagnostics))
    lines.push(formatDiagnostic(io, diagnostic), '');
  lines.push(...formatRisks(io, view));
  let inSync = 0;
  for (const stack of listActiveStacks(view).toSorted((a, b) => (a.name < b.name ? -1 : 1))) {
    if (view.unknown.includes(stack.name)) continue;
    lines.push(...formatStack(io, view, stack));
    if (isInSync(view, stack)) inSync++;
  }
  for (const [node, fault] of view.unreachable)
    lines.push(
      ...listUnknownOnNode(view, node).map((name) => `${io.paint('bold', name)}: unknown; it is left as it is`),
      formatFault(io, fault, { node }),
      '',
    );
  for (const [stack, interrupted] of view.interrupted)
    lines.push(
      `${io.paint('bold', stack)}: ${interrupted.join(', ')}`,
      `    ${io.paint('cyan', 'first')} finish this interrupted work and restore the replica count of every service`,
      '',
    );
  lines.push(...formatPrune(io, view));
  if (view.rejection) lines.push(formatFault(io, view.rejection), '');
  if (
    !hasErrors(view.snapshot.fleet.diagnostics) &&
    view.snapshot.fleet.stacks.size +
      view.evaluations.length +
      view.unknown.length +
      view.prunePlan.removable.length ===
      0
  )
    lines.push(
      'no stacks found: expected a Compose file in the repository root, a top-level folder, stacks/*, services/* or apps/*',
      '',
    );
  for (const [reason, names] of Map.groupBy(view.dormant, (name) => view.held.get(name)?.reason ?? ''))
    lines.push(`suspended: ${oneLine(reason)}; not deployed: ${formatNameList(names)}`);
  lines.push(...formatClosedWindows(view).map((line) => io.paint('yellow', line)));
  if (inSync > 0) lines.push(`${inSync} in sync`);
  lines.push(formatSummary(view) + (showsDigest && view.digest ? `; digest ${view.digest}` : ''));
  return lines.join('\n');
}

const hasNoDiff = ({ diff }: EvaluatedOutline): boolean => diff.changes.length === 0 && diff.warnings.length === 0;

const listSettings = ({ reviews = [] }: PlanOutline, stack: string) =>
  reviews.find(({ name }) => name === stack)?.settings ?? [];

const isInSync = (view: PlanOutline, stack: StackOutline): boolean =>
  stack.kind === 'evaluated' &&
  hasNoDiff(stack) &&
  listSettings(view, stack.name).length === 0 &&
  !view.rollbacks?.[stack.name];

function formatStack(io: Painter, view: PlanOutline, stack: StackOutline): string[] {
  const lines: string[] = [];
  const name = io.paint('bold', stack.name);
  const hold = view.held.get(stack.name);
  const settings = formatSettings(io, view, stack.name);
  const rollback = view.rollbacks?.[stack.name];
  if (rollback) {
    const [state, waiting] = describePlannedRollback(stack.name, rollback);
    lines.push(`${name}: ${state}`, `    ${io.paint('yellow', waiting)}`, '');
  }
  if (stack.kind === 'invalid')
    for (const diagnostic of sortDiagnosticsByPosition(stack.diagnostics))
      lines.push(formatDiagnostic(io, diagnostic), '');
  else if (stack.kind === 'refused') {
    if (stack.evaluated) lines.push(...paintDiff(io, formatStackDiff(stack.evaluated.diff)), ...settings);
    lines.push(formatFault(io, stack.fault, { stack: stack.name }), '');
  } else if (hasNoDiff(stack)) {
    if (settings.length > 0) lines.push(`${name}: settings changed`, ...settings, '');
  } else if (stack.diff.changes.length === 0)
    lines.push(
      ...paintDiff(io, formatStackDiff(stack.diff)),
      ...settings,
      ...formatWaiting(io, view.waiting.get(stack.name)),
      '',
    );
  else
    lines.push(
      ...paintDiff(io, formatStackDiff(stack.diff)),
      ...settings,
      ...formatHooks(io, view, stack.name),
      ...(hold ? [`    ${io.paint('yellow', formatHold(hold))}; these changes are not applied`] : []),
      ...formatWaiting(io, view.waiting.get(stack.name)),
      '',
    );
  if (stack.kind === 'evaluated' && stack.diff.changes.length === 0 && view.work.includes(stack) && stack.attempt) {
    const work = view.dropped?.includes(stack.name)
      ? 'drop the update that was never deployed; no container changes'
      : 'finish the last deploy (wait until it is stable)';
    lines.push(`${name}: ${work}`, ...formatHooks(io, view, stack.name), '');
  }
  return lines;
}

/** Lists the stacks that git no longer declares, and what happens to each. */
function formatPrune(io: Painter, view: PlanOutline): string[] {
  const lines: string[] = [];
  for (const candidate of view.prunePlan.removable)
    lines.push(
      `${io.paint('bold', candidate.stack)}: removed from git`,
      view.prunePlan.guard === null
        ? `  ${io.paint('red', '-')} uninstall: containers and networks; volumes are kept${formatHandover(view, candidate.stack)}`
        : '    needs confirmation: see below',
      ...formatHooks(io, view, candidate.stack),
      ...formatLostHooks(io, view.lostHooks.get(candidate.stack)),
      '',
    );
  for (const candidate of view.prunePlan.kept) lines.push(formatRetainedStack(candidate.stack, view.byRequest), '');
  if (view.prunePlan.guard)
    lines.push(
      io.paint(
        'yellow',
        `prune is blocked: ${view.prunePlan.guard}; \`windlass prune --confirm ${view.prunePlan.digest}\``,
      ),
      '',
    );
  return lines;
}

/** Returns the stack's state, and what the commit in git waits for. */
export function describePlannedRollback(stack: string, rollback: PlannedRollback): readonly [string, string] {
  const { to, commitId = to, waiting, isHeld, hasFix } = rollback;
  const commit = `commit ${shortenRevision(waiting.id)}${waiting.subject && ` (${oneLine(waiting.subject)})`}`;
  const resume = `\`windlass resume ${stack}\``;
  const state = `rolled back to ${formatVersionId(commitId, rollback.restored)}`;
  if (hasFix) return [state, `${commit} changes the stack, but the rollback's hold keeps it out until ${resume}`];
  return [state, `${commit} waits ${isHeld ? 'until' : 'for a fix in git, or until'} ${resume}`];
}

export const formatClosedWindows = ({ closedWindows = {} }: PlanOutline): string[] =>
  [...Map.groupBy(Object.keys(closedWindows).sort(), (stack) => closedWindows[stack])].map(
    ([closed, stacks]) => `${stacks.join(', ')}: ${closed}; the controller waits, but \`windlass apply\` goes ahead`,
  );

function formatRisks(io: Painter, { reviews = [] }: PlanOutline): string[] {
  const lines = sortRisks(reviews).map(
    ({ stack, kind, summary }) => `  ${io.paint('red', '!')} ${stack}, ${RISK_LABELS[kind]}: ${oneLine(summary)}`,
  );
  return lines.length === 0 ? [] : [io.paint('bold', 'Risks'), ...lines, ''];
}

function formatSettings(io: Painter, view: PlanOutline, stack: string): string[] {
  const settings = listSettings(view, stack);
  if (settings.length === 0) return [];
  return paintDiff(io, ['', '  ~ settings', ...settings.map((field) => `      ${formatField(field)}`)]).slice(1);
}

/** States when a stack is uninstalled if another stack takes over from it. Other uninstalls run last. */
function formatHandover(view: PlanOutline, stack: string): string {
  const handover = view.handovers.find(({ predecessor: outgoing }) => outgoing.stack === stack);
  if (handover === undefined) return '';
  if (getNodeName(handover.successor) !== getNodeName(stack))
    return `; ${willDeploy(view, handover.successor) ? 'once' : 'postponed until'} ${handover.successor}, which takes over its ${handover.resource}, is ready`;
  return willDeploy(view, handover.successor)
    ? `; right before deploying ${handover.successor}, which takes over its ${handover.resource}`
    : `; postponed until ${handover.successor}, which takes over its ${handover.resource}, can be deployed`;
}

export const formatRetainedStack = (stack: string, byRequest: readonly string[]): string =>
  byRequest.includes(stack)
    ? `${stack}: created by a request and not declared in git; kept until you run \`windlass prune ${stack}\``
    : `${stack}: removed from git; kept because of prune: false until you run \`windlass prune ${stack}\``;

export const formatPostponedHandover = ({ predecessor: outgoing, successor, resource }: HandoverOutline): string =>
  `left ${outgoing.stack} running: ${successor}, which takes over its ${resource}, was not deployed`;

/** Lists the hook phases before and after a change, in execution order. */
export const formatPhases = (io: Painter, hooks: NonNullable<ReturnType<PlanOutline['hooks']['get']>>): string[] =>
  hooks.flatMap(({ phase, when, actions, stops, mayKeepRunning, stopReasons }) => [
    `    ${io.paint('cyan', `hook ${phase}`)} ${when} the change`,
    ...actions.map((action, index) => `      ${index + 1}. ${oneLine(action)}`),
    ...(stops
      ? [`      ${io.paint('yellow', `the backup ${formatBackupStops(stops, mayKeepRunning, stopReasons)}`)}`]
      : []),
  ]);

const formatHooks = (io: Painter, view: PlanOutline, stack: string): string[] =>
  formatPhases(io, view.hooks.get(stack) ?? []);

export const formatLostHooks = (io: Painter, lost: string | undefined): string[] =>
  lost === undefined ? [] : [`    ${io.paint('yellow', oneLine(lost))}`];

export const formatRemoved = ({ stack, message }: RunRecord): string =>
  `uninstalled ${stack}; its volumes are kept${message === '' ? '' : `; ${oneLine(message)}`}`;

function formatSummary(view: PlanOutline): string {
  const parts = [...countChanges(view)].map(([verb, count]) => `${count} to ${verb}`);
  if (view.interrupted.size > 0) parts.push(`${plural(view.interrupted.size, 'interrupted stack')} to finish`);
  const { dropped = [] } = view;
  if (dropped.length > 0) parts.push(`${plural(dropped.length, 'update')} to drop`);
  const unchanged = view.work.filter(({ name, diff }) => diff.changes.length === 0 && !dropped.includes(name));
  const toFinish = unchanged.filter((stack) => stack.attempt !== null).length;
  if (toFinish > 0) parts.push(`${plural(toFinish, 'deploy')} to finish`);
  if (unchanged.length > toFinish) parts.push(`${plural(unchanged.length - toFinish, 'stack')} to record`);
  const held = view.evaluations.filter(
    ({ kind, name }) => view.dormant.includes(name) || (kind === 'evaluated' && view.held.has(name)),
  ).length;
  if (held > 0) parts.push(`${held} held`);
  const rolledBack = Object.keys(view.rollbacks ?? {}).length;
  if (rolledBack > 0) parts.push(`${rolledBack} rolled back`);
  if (view.waiting.size > 0) parts.push(`${view.waiting.size} waiting for a deploy window`);
  const withErrors = listActiveStacks(view).filter(
    (stack) => stack.kind !== 'evaluated' && !view.unknown.includes(stack.name),
  ).length;
  if (view.unknown.length > 0) parts.push(`${view.unknown.length} unknown`);
  if (withErrors > 0) parts.push(`${withErrors} with errors`);
  const configured = view.reviews?.filter(({ settings }) => settings.length > 0).length ?? 0;
  if (parts.length === 0 && configured > 0) parts.push(`new settings for ${plural(configured, 'stack')}`);
  return `Plan: ${parts.length > 0 ? parts.join(', ') : 'nothing to do'}`;
}

function formatWaiting(io: Painter, outcome: Waiting | undefined): string[] {
  if (outcome === undefined) return [];
  const until =
    outcome.kind === 'outside-window' && outcome.nextOpenMs
      ? ` until ${new Date(outcome.nextOpenMs).toISOString()}`
      : '';
  const reason =
    outcome.kind === 'waiting' ? `waiting for stack ${outcome.provider}` : `outside the deploy window${until}`;
  return [`    ${io.paint('yellow', reason)}; run \`windlass apply\` to deploy now`];
}

export function formatHold(hold: Hold): string {
  const until = hold.untilMs > 0 ? ` until ${new Date(hold.untilMs).toISOString()}` : '';
  return `${hold.kind}${until}${hold.reason ? `: ${oneLine(hold.reason)}` : ''}`;
}

/** Makes the stack name in a diff bold and colours the change markers. */
export function paintDiff(io: Painter, lines: readonly string[]): string[] {
  return lines.map((line, index) => {
    const text = line.replaceAll(/[\u0000-\u0008\u000a-\u001f\u007f-\u009f]/g, ' ');
    if (index === 0) return text.replace(/^[^:]+/, (name) => io.paint('bold', name));
    const mark = /^ {2}([+~!-]) /.exec(text)?.[1];
    const style = MARK_STYLES[mark ?? ''];
    return style && mark ? `  ${io.paint(style, mark)}${text.slice(3)}` : text;
  });
}

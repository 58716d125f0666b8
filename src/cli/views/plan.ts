// Formats a plan as text: the changes to each stack, a count of unchanged stacks, a summary and the digest.
import type { Change } from '../../core/diff/change.ts';
import { formatStackDiff } from '../../core/plan/format.ts';
import type { Hold } from '../../core/state/applied.ts';
import { formatRevision } from '../../core/state/revision.ts';
import type { RunRecord } from '../../core/status/event.ts';
import type { PlanView, Succession } from '../../surface.ts';
import type { Painter } from '../io.ts';
import { formatDiagnostic, inReadingOrder, plural } from './diagnostic.ts';
import { formatFault } from './fault.ts';
import { oneLine } from './table.ts';

const CHANGE_VERBS = [
  'create',
  'recreate',
  'start',
  'restart',
  'signal',
  'unpause',
  'rename',
  'reconnect',
  'update',
  'remove',
  'uninstall',
];

const toChangeVerb = (change: Change): string =>
  change.repair === 'remove-network'
    ? 'remove'
    : change.repair === 'connect' || change.repair === 'disconnect'
      ? 'reconnect'
      : change.repair;

/** Counts the plan's changes by verb, in display order. */
export function countChanges(view: PlanView): ReadonlyMap<string, number> {
  const counts = new Map<string, number>();
  const add = (verb: string, count: number): void => {
    if (count > 0) counts.set(verb, (counts.get(verb) ?? 0) + count);
  };
  for (const stack of view.work) for (const change of stack.diff.changes) add(toChangeVerb(change), 1);
  const postponed = view.successions.filter(({ by: successor }) => !willDeploy(view, successor)).length;
  add('uninstall', view.gone.guard === null ? view.gone.removable.length - postponed : 0);
  return new Map([...counts].sort(([a], [b]) => CHANGE_VERBS.indexOf(a) - CHANGE_VERBS.indexOf(b)));
}

const willDeploy = ({ work }: PlanView, stack: string): boolean => work.some(({ name }) => name === stack);

/** Returns true if the plan changes anything on the engine, as opposed to only recording deploys. */
export function hasChanges(view: PlanView): boolean {
  return countChanges(view).size > 0 || view.left.size > 0;
}

export function formatPlan(io: Painter, view: PlanView): string {
  const lines: string[] = [`revision ${formatRevision(view.at.revision)}  ${oneLine(view.at.revision.subject)}`, ''];
  for (const diagnostic of inReadingOrder(view.at.fleet.diagnostics)) lines.push(formatDiagnostic(io, diagnostic), '');
  let inSync = 0;
  for (const stack of [...view.surveyed].sort((a, b) => (a.name < b.name ? -1 : 1))) {
    const hold = view.held.get(stack.name);
    if (stack.kind === 'invalid')
      for (const diagnostic of inReadingOrder(stack.diagnostics)) lines.push(formatDiagnostic(io, diagnostic), '');
    else if (stack.kind === 'refused') {
      if (stack.judged) lines.push(...paintMarks(io, formatStackDiff(stack.judged.diff)));
      lines.push(formatFault(io, stack.fault, { stack: stack.name }), '');
    } else if (stack.diff.changes.length === 0 && stack.diff.warnings.length === 0) {
      inSync++;
      if (view.work.includes(stack) && stack.attempt)
        lines.push(
          `${io.paint('bold', stack.name)}: finish the last deploy (wait until it is stable)`,
          ...formatHooks(io, view, stack.name),
          '',
        );
    } else
      lines.push(
        ...paintMarks(io, formatStackDiff(stack.diff)),
        ...formatHooks(io, view, stack.name),
        ...(hold ? [`    ${io.paint('yellow', formatHold(hold))}; these changes are not applied`] : []),
        '',
      );
  }
  for (const [stack, interrupted] of view.left)
    lines.push(
      `${io.paint('bold', stack)}: ${interrupted.join(', ')}`,
      `    ${io.paint('cyan', 'first')} finish this interrupted work and restore the replica count of every service`,
      '',
    );
  for (const candidate of view.gone.removable)
    lines.push(
      `${io.paint('bold', candidate.stack)}: removed from git`,
      view.gone.guard === null
        ? `  ${io.paint('red', '-')} uninstall: containers and networks; volumes are kept${formatHandover(view, candidate.stack)}`
        : '    needs confirmation: see below',
      ...formatHooks(io, view, candidate.stack),
      ...formatLost(io, view.lostHooks.get(candidate.stack)),
      '',
    );
  for (const candidate of view.gone.kept) lines.push(formatStays(candidate.stack, view.byRequest), '');
  if (view.gone.guard)
    lines.push(
      io.paint('yellow', `prune is blocked: ${view.gone.guard}; \`windlass prune --confirm ${view.gone.digest}\``),
      '',
    );
  if (view.denied) lines.push(formatFault(io, view.denied), '');
  if (view.surveyed.length === 0 && view.gone.removable.length === 0)
    lines.push(
      'no stacks found: expected a Compose file in the repository root, a top-level folder, stacks/*, services/* or apps/*',
      '',
    );
  if (inSync > 0) lines.push(`${inSync} in sync`);
  lines.push(formatSummary(view));
  return lines.join('\n');
}

/** States when a stack is uninstalled if another stack takes over from it. Other uninstalls run last. */
function formatHandover(view: PlanView, stack: string): string {
  const handover = view.successions.find(({ leaver: outgoing }) => outgoing.stack === stack);
  if (handover === undefined) return '';
  return willDeploy(view, handover.by)
    ? `; right before deploying ${handover.by}, which takes over its ${handover.what}`
    : `; postponed until ${handover.by}, which takes over its ${handover.what}, can be deployed`;
}

export const formatStays = (stack: string, byRequest: readonly string[]): string =>
  byRequest.includes(stack)
    ? `${stack}: created by a request and not declared in git; kept until you run \`windlass prune ${stack}\``
    : `${stack}: removed from git; kept because of prune: false until you run \`windlass prune ${stack}\``;

export const formatKept = ({ leaver: outgoing, by: successor, what: resource }: Succession): string =>
  `left ${outgoing.stack} running: ${successor}, which takes over its ${resource}, was not deployed`;

/** Lists the hook phases before and after a change, in execution order. */
export const formatPhases = (io: Painter, hooks: NonNullable<ReturnType<PlanView['hooks']['get']>>): string[] =>
  hooks.flatMap(({ phase, when, actions }) => [
    `    ${io.paint('cyan', `hook ${phase}`)} ${when} the change`,
    ...actions.map((action, index) => `      ${index + 1}. ${oneLine(action)}`),
  ]);

const formatHooks = (io: Painter, view: PlanView, stack: string): string[] =>
  formatPhases(io, view.hooks.get(stack) ?? []);

export const formatLost = (io: Painter, lost: string | undefined): string[] =>
  lost === undefined ? [] : [`    ${io.paint('yellow', oneLine(lost))}`];

export const formatRemoved = ({ stack, message }: RunRecord): string =>
  `uninstalled ${stack}; its volumes are kept${message === '' ? '' : `; ${oneLine(message)}`}`;

function formatSummary(view: PlanView): string {
  const parts = [...countChanges(view)].map(([verb, count]) => `${count} to ${verb}`);
  if (view.left.size > 0) parts.push(`${plural(view.left.size, 'interrupted stack')} to finish`);
  const unchanged = view.work.filter((stack) => stack.diff.changes.length === 0);
  const toFinish = unchanged.filter((stack) => stack.attempt !== null).length;
  if (toFinish > 0) parts.push(`${plural(toFinish, 'deploy')} to finish`);
  if (unchanged.length > toFinish) parts.push(`${plural(unchanged.length - toFinish, 'stack')} to record`);
  const held = view.surveyed.filter((stack) => stack.kind === 'judged' && view.held.has(stack.name)).length;
  if (held > 0) parts.push(`${held} held`);
  const withErrors = view.surveyed.filter((stack) => stack.kind !== 'judged').length;
  if (withErrors > 0) parts.push(`${withErrors} with errors`);
  return `Plan: ${parts.length > 0 ? parts.join(', ') : 'nothing to do'}${view.digest ? `; digest ${view.digest}` : ''}`;
}

export function formatHold(hold: Hold): string {
  const until = hold.untilMs > 0 ? ` until ${new Date(hold.untilMs).toISOString()}` : '';
  return `${hold.kind}${until}${hold.reason ? `: ${oneLine(hold.reason)}` : ''}`;
}

/** Makes the stack name in a diff bold and colours the change markers. */
export function paintMarks(io: Painter, lines: readonly string[]): string[] {
  return lines.map((line, index) => {
    const text = line.replaceAll(/[\u0000-\u0008\u000a-\u001f\u007f-\u009f]/g, ' ');
    if (index === 0) return text.replace(/^[^:]+/, (name) => io.paint('bold', name));
    const mark = /^ {2}([+~!-]) /.exec(text)?.[1];
    const style = { '+': 'green', '-': 'red', '~': 'yellow', '!': 'red' }[mark ?? ''] as
      | 'green'
      | 'red'
      | 'yellow'
      | undefined;
    return style && mark ? `  ${io.paint(style, mark)}${text.slice(3)}` : text;
  });
}

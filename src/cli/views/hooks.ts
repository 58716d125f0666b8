// Formats hook sequences and the results of hook runs. Secrets appear as their references.

import type { PhaseActions } from '../../app/hooks/sequences.ts';
import { oneLine } from '../../core/escape-text.ts';
import { describeAction, flattenActions, type HookAction } from '../../core/hook/action.ts';
import { NO_SAFEGUARDS, type Safeguards } from '../../core/hook/safeguards.ts';
import { formatDuration } from '../../core/spec/duration.ts';
import { type HookRecord, type RunRecord, runsHooksOnCopy } from '../../core/status/event.ts';
import type { Painter } from '../io.ts';
import { formatTable } from './table.ts';

export function formatSequences(io: Painter & { readonly width: number }, sequences: readonly PhaseActions[]): string {
  return sequences
    .map(({ phase, actions, safeguards = NO_SAFEGUARDS }) => {
      const rows = flattenActions(actions).map((action) => [
        action.id,
        formatActionName(action),
        formatDuration(action.timeoutMs),
        listActionNotes(action).join(', '),
      ]);
      return `${io.paint('bold', phase)}\n${formatTable(['#', 'ACTION', 'TIMEOUT', ''], [...listSafeguardRows(safeguards), ...rows], io.width)}`;
    })
    .join('\n\n');
}

/**
 * Returns the rows for the rehearsal and the backup that a deploy adds to the hook phase. They have no action number,
 * because `hooks log` has no output for them.
 */
function listSafeguardRows({ rehearsal, takesBackup, acceptsInconclusive }: Safeguards): readonly string[][] {
  if (!rehearsal) return [];
  const timeout = rehearsal.timeoutMs === null ? '-' : formatDuration(rehearsal.timeoutMs);
  const failure =
    rehearsal.onFailure === 'continue'
      ? ', continues on failure'
      : acceptsInconclusive
        ? ', continues if inconclusive'
        : '';
  return [
    ['-', 'rehearse', timeout, `on a copy of the latest archive${failure}`],
    ...(takesBackup ? [['-', 'backup', '-', 'because of safeUpdates']] : []),
  ];
}

/** Summarises the outcome of one hook phase for a table cell. */
export const formatHook = ({ phase, outcome, message, changed }: HookRecord): string =>
  [
    `${phase} ${outcome}${outcome === 'succeeded' && message !== '' ? ` (${message})` : ''}`,
    ...(changed ?? []).map((change) => `${phase}: ${change}`),
  ].join('; ');

const TAIL_LINES = 5;

/**
 * Formats the last output lines of each failed action, or returns '' if none failed. Only the latest run of a phase has
 * a stored log, so only that run points to `hooks log`.
 */
export function formatFailedHooks(io: Painter, stack: string, runs: readonly RunRecord[]): string {
  const lines: string[] = [];
  const seenPhases = new Set<string>();
  // Rehearsals are skipped, because their own results already show the output of the failed hooks.
  for (const run of runs.filter(({ rehearsal }) => !rehearsal))
    for (const hook of run.hooks ?? []) {
      const isOnCopy = runsHooksOnCopy(run);
      const isNewest = !isOnCopy && !seenPhases.has(hook.phase);
      if (isNewest) seenPhases.add(hook.phase);
      const failed = hook.actions.filter((action) => action.result === 'failed');
      if (failed.length === 0) continue;
      const title = `${io.paint('bold', hook.phase)}${isOnCopy ? ' on a copy' : ''}`;
      lines.push('', `${new Date(hook.startedAtMs).toISOString().slice(0, 19)} ${title}`);
      for (const action of failed) {
        lines.push(`  ${oneLine(action.name)}: ${oneLine(action.message)}`);
        for (const line of action.tail.slice(-TAIL_LINES)) lines.push(`  ${io.paint('dim', '|')} ${oneLine(line)}`);
      }
      if (isNewest) lines.push(`  full log: windlass hooks log ${stack} ${hook.phase}`);
    }
  return lines.length === 0 ? '' : `\n${lines.join('\n')}`;
}

/** Describes the action, prefixed with its custom name if it has one. */
function formatActionName(action: HookAction): string {
  const description = describeAction(action);
  return action.name === description ? description : `${action.name}: ${description}`;
}

/** Lists where a job runs and the action's non-default settings. */
function listActionNotes(action: HookAction): readonly string[] {
  return [
    ...(action.kind === 'job' ? [describeJobContext(action.job)] : []),
    ...(action.weight === 0 ? [] : [`weight ${action.weight}`]),
    ...(action.retries === 0 ? [] : [action.retries === 1 ? '1 retry' : `${action.retries} retries`]),
    ...(action.onFailure === 'continue' ? ['continues on failure'] : []),
    ...(action.once === null ? [] : ['once per desired state']),
    ...(action.always ? ['also after a failure'] : []),
  ];
}

function describeJobContext(job: Extract<HookAction, { kind: 'job' }>['job']): string {
  switch (job.context) {
    case 'http':
      return `${job.call.method} ${job.call.url}`;
    case 'exec':
      return `in ${job.service}`;
    case 'container':
      return job.service === null ? `container from image ${job.image}` : `container based on ${job.service}`;
  }
}

// `windlass history`: lists the runs of one or all stacks, newest first.

import type { RunSummary } from '../../../app/stacks/history.ts';
import { oneLine } from '../../../core/escape-text.ts';
import { plural } from '../../../core/plural.ts';
import { parseRequestTrigger } from '../../../core/request/run-trigger.ts';
import { formatCommit } from '../../../core/state/revision.ts';
import {
  BACKUP_OPERATIONS,
  isWholeRequest,
  LATER_FAILURES,
  nameOperation,
  type RunRecord,
} from '../../../core/status/event.ts';
import { formatAge } from '../../../core/status/format-condition.ts';
import { summarizeRehearsal } from '../../../core/status/rehearsal.ts';
import { CAUSE_TRIGGERS, formatCauses, listOutsideCauses } from '../../../core/status/run-cause.ts';
import { type Command, countFlag } from '../../command.ts';
import { formatKeptLog } from '../../views/fault.ts';
import { formatFailedHooks, formatHook } from '../../views/hooks.ts';
import { formatRehearsalDetails } from '../../views/rehearsal.ts';
import { formatTable } from '../../views/table.ts';

export const command: Command = {
  path: ['history'],
  summary: 'list past deploys and other runs, newest first',
  details: 'Without --limit or `-o json`, it shows only the newest 10 backups and drills, to leave room for deploys.',
  usage: '[STACK]',
  example: 'windlass history shop --limit 5',
  arity: [0, 1],
  remote: true,
  readsController: true,
  flags: { limit: { type: 'string', value: '20', help: 'maximum number of runs to show' } },
  async run({ io, json, flags, args, openServices }) {
    const limit = countFlag(flags, 'limit', 20);
    const app = await openServices('state');
    const maxBackups = json || flags['limit'] !== undefined ? undefined : 10;
    const runs = await app.stacks.history({ stack: args[0], limit, maxBackups });
    if (json) io.json(runs);
    else if (runs.length === 0) io.log('no runs yet');
    else
      io.print(
        formatTable(
          ['WHEN', 'STACK', 'OPERATION', 'REVISION', 'OUTCOME', 'TOOK', 'TRIGGER', 'CHANGES'],
          runs.map((run) => [
            new Date(run.startedAtMs).toISOString().slice(0, 19),
            run.stack,
            nameOperation(run),
            isWholeRequest(run) ? '-' : formatVersion(run),
            run.rehearsal?.outcome ?? run.outcome,
            run.endedAtMs > 0 ? formatAge(run.endedAtMs - run.startedAtMs) : '-',
            formatTrigger(run),
            formatChanges(run),
          ]),
          io.width,
        ) +
          formatCommits(runs) +
          // Details are shown only for a single stack, to keep the full list readable.
          (args[0] === undefined
            ? ''
            : `${formatRequestPlans(runs)}${formatRehearsals(runs)}${formatKeptLogs(runs)}${formatFailedHooks(io, args[0], runs)}`),
      );
    if (runs.filter(({ operation }) => BACKUP_OPERATIONS.includes(operation)).length === maxBackups)
      io.log(`only the newest ${maxBackups} backups and drills are shown; add \`--limit 100\` for more`);
    return 0;
  },
};

const formatVersion = ({ revision, commit, restored }: RunSummary): string =>
  restored ? `archive:${restored.archive.slice(0, 12)}` : (commit?.id ?? revision).slice(0, 7);

/** The revision does not explain a change outside git, so such a change is named. */
function formatTrigger({ trigger, causes = [] }: RunRecord): string {
  if (listOutsideCauses(causes).length === 0) return trigger;
  const isRepeated = causes.some(({ kind }) => CAUSE_TRIGGERS[kind] === trigger);
  return oneLine(`${formatCauses(causes)}${isRepeated ? '' : ` (${trigger})`}`);
}

function formatChanges(run: RunSummary): string {
  const { operation, job, message, changes, hooks = [], laterFailure } = run;
  if (isWholeRequest(run)) return message || 'the whole request';
  if (job !== undefined) return message === '' ? job : `${job}: ${message}`;
  if (operation === 'rehearsal') return message || 'on a copy of the data';
  if (operation === 'restart' && !message) return changes.join(', ');
  const later = laterFailure ? [LATER_FAILURES[laterFailure]] : [];
  return [message || plural(changes.length, 'change'), ...later, ...hooks.map(formatHook)].join('; ');
}

function formatRehearsals(runs: readonly RunRecord[]): string {
  const lines = runs.flatMap(({ startedAtMs, rehearsal }) => {
    if (!rehearsal) return [];
    const title = `${new Date(startedAtMs).toISOString().slice(0, 19)} rehearsal ${summarizeRehearsal(rehearsal)}`;
    return ['', oneLine(title), ...formatRehearsalDetails(rehearsal).map((line) => `  ${line}`)];
  });
  return lines.length === 0 ? '' : `\n${lines.join('\n')}`;
}

/**
 * Formats the container logs that failed runs have kept. Of several attempts at one version, only the newest is shown.
 * A rehearsal's log is left out, because it is printed with the rehearsal's details.
 */
function formatKeptLogs(runs: readonly RunSummary[]): string {
  const versions = Map.groupBy(
    runs.filter(({ log, rehearsal }) => log && !rehearsal),
    ({ digest }) => digest,
  );
  const lines = [...versions.values()].flatMap(([run]) => {
    if (!run?.log) return [];
    const title = `${new Date(run.startedAtMs).toISOString().slice(0, 19)} ${nameOperation(run)} ${formatVersion(run)}`;
    return ['', title, ...formatKeptLog(run.log).map((line) => `  ${line}`)];
  });
  return lines.length === 0 ? '' : `\n${lines.join('\n')}`;
}

/** A table cuts long lines, so each revision is explained once below it. */
function formatCommits(runs: readonly RunSummary[]): string {
  const versions = runs.filter((run) => !isWholeRequest(run));
  const lines = versions.flatMap((run) => {
    const { commit, restored } = run;
    if (restored) return restored.commit ? `${formatVersion(run)}  made at commit ${restored.commit.slice(0, 7)}` : [];
    return commit ? `${formatVersion(run)}  ${oneLine(formatCommit(commit))}` : [];
  });
  return lines.length === 0 ? '' : `\n\n${[...new Set(lines)].join('\n')}`;
}

/** Formats the plans of runs that a request triggered, because they record what happened to the data. */
function formatRequestPlans(runs: readonly RunRecord[]): string {
  const lines: string[] = [];
  for (const { startedAtMs, operation, trigger, changes } of runs)
    if (parseRequestTrigger(trigger) !== null && changes.length > 0) {
      lines.push('', `${new Date(startedAtMs).toISOString().slice(0, 19)} ${operation} by ${trigger}`);
      lines.push(...changes.map((line) => `  ${oneLine(line)}`));
    }
  return lines.length === 0 ? '' : `\n${lines.join('\n')}`;
}

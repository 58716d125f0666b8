// Formats stack status: a table of all stacks, or the details of one.

import type { StackStatus, SwarmStatus } from '../../app/stacks/details.ts';
import type { ServiceStatus } from '../../app/stacks/services.ts';
import type { StackSummary } from '../../app/stacks/status.ts';
import { oneLine } from '../../core/escape-text.ts';
import { formatRequestActivity } from '../../core/request/activity.ts';
import { formatDataSize } from '../../core/size.ts';
import { getDeployTime } from '../../core/state/applied.ts';
import { formatUnsetNames } from '../../core/state/desired.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import { type CommitSummary, formatRestored } from '../../core/state/revision.ts';
import { isPseudoStack } from '../../core/state/stack-id.ts';
import { nameActivity } from '../../core/status/activity.ts';
import { type Condition, findCondition } from '../../core/status/condition.ts';
import { formatStep } from '../../core/status/current-step.ts';
import { formatAge, formatConditions, shortenRevision } from '../../core/status/format-condition.ts';
import { groupWarnings } from '../../core/status/group-warnings.ts';
import { findGateLog, listObservations } from '../../core/status/rehearsal.ts';
import { formatCauses, listOutsideCauses } from '../../core/status/run-cause.ts';
import type { ScheduleStatus } from '../../core/status/schedule.ts';
import { isPause, type StackHold } from '../../core/status/stack-holds.ts';
import type { RunningVersion } from '../../core/status/summary-facts.ts';
import { formatAcknowledge } from '../../core/storage/record.ts';
import type { Painter } from '../io.ts';
import { formatHealthCheck, formatKeptLog } from './fault.ts';
import { formatTable } from './table.ts';

/** The problem comes first. It differs from the Ready condition during a retry, and in an outage behind a hold. */
function formatMessage({ conditions, summary: { problem, holds, running } }: StackSummary): string {
  const [ready, healthy] = [findCondition(conditions, 'Ready'), findCondition(conditions, 'Healthy')];
  const isDown = healthy?.status === 'False' && healthy.reason !== 'Stopped' && healthy.reason !== ready?.reason;
  const isUrgent = problem?.level === 'error' && problem.reason !== ready?.reason;
  const hidden = holds.filter((hold) => isPause(hold) && hold.reason !== ready?.reason).map(({ message }) => message);
  // The message of a Ready stack names the newest commit, which may be about another stack.
  const hasLaterCommits = running?.upToDateWith?.startsWith(formatRunning(running)) === false;
  const state = hasLaterCommits ? 'up to date; no later commit changes it' : ready?.message;
  const messages = [isUrgent && problem.message, isDown && healthy.message, ...hidden, state];
  return [...new Set(messages.filter(Boolean))].join('; ');
}

function formatRunning(running: RunningVersion | null): string {
  if (!running) return '-';
  const { revision, commitId = revision, restored } = running;
  if (!restored) return shortenRevision(commitId);
  return restored.commit ? shortenRevision(restored.commit) : `archive:${restored.archive.slice(0, 12)}`;
}

const STYLES = { True: 'green', False: 'red', Unknown: 'yellow' } as const;

export function formatStatuses(
  io: Painter & { readonly width: number },
  statuses: readonly StackSummary[],
  nowMs: number,
  listsRemoved = false,
): string {
  const isRemoved = ({ conditions }: StackSummary): boolean => conditions[0]?.reason === 'Removed';
  const listed = statuses.filter((status) => listsRemoved || !isRemoved(status));
  const hasBackups = statuses.some(({ backup }) => backup);
  const hasNodes = listed.some(({ node }) => node !== LOCAL_NODE);
  const readyColumn = hasNodes ? 2 : 1;
  const rows = listed.map((status) => {
    const ready = findCondition(status.conditions, 'Ready');
    return [
      ...(hasNodes ? [status.project, isPseudoStack(status.name) ? '-' : status.node] : [status.name]),
      ready?.status ?? 'Unknown',
      ready?.reason ?? 'Unknown',
      formatRunning(status.summary.running),
      findCondition(status.conditions, 'Healthy')?.status ?? '-',
      findCondition(status.conditions, 'Drifted')?.status ?? '-',
      ready ? formatAge(nowMs - ready.sinceMs) : '-',
      ...(hasBackups ? [formatProtectionState(status)] : []),
      formatMessage(status),
    ];
  });
  const table = formatTable(
    [
      'NAME',
      ...(hasNodes ? ['NODE'] : []),
      'READY',
      'REASON',
      'REVISION',
      'HEALTHY',
      'DRIFTED',
      'AGE',
      ...(hasBackups ? ['BACKUP'] : []),
      'MESSAGE',
    ],
    rows,
    io.width,
    (cell, column, row) =>
      column === readyColumn ? io.paint(STYLES[row[readyColumn] as keyof typeof STYLES] ?? 'yellow', cell) : cell,
  );
  // The notes go below the table, because the table cuts long lines and a path must stay whole.
  const notes = statuses.flatMap((status) =>
    [
      ...formatRequest(status).map((line) => `request ${line}`),
      ...listHoldEnds(status, 'gate'),
      ...formatActivities(status, nowMs),
      ...formatSteps(status, nowMs),
      ...formatLeftBehind(io, status),
      ...formatUnsetVariables(io, status),
      ...formatDroppedIncludes(status),
      ...formatUpdates(status, nowMs),
      ...formatJobProblems(io, status, nowMs),
    ].map((line) => `${isRemoved(status) ? 'removed stack ' : ''}${status.name}: ${line}`),
  );
  notes.push(...new Set(listed.flatMap((status) => listHoldEnds(status, 'unverified'))));
  notes.push(...formatProtectionWarnings(io, statuses, nowMs));
  return [table, ...(notes.length > 0 ? ['', ...notes] : [])].join('\n');
}

function formatProtectionState({ protection, backup }: StackSummary): string {
  return protection && protection.state !== 'no-data' ? protection.state : (backup?.state ?? '-');
}

function formatProtectionWarnings(io: Painter, statuses: readonly StackSummary[], nowMs: number): string[] {
  const warnings = statuses.flatMap(
    ({ name, protection }) => protection?.warnings.map((warning) => ({ stack: name, ...warning })) ?? [],
  );
  return groupWarnings(warnings, nowMs).map(({ text, help }) => io.paint('yellow', oneLine(`${text}; ${help}`)));
}

const formatRequest = ({ request }: Pick<StackSummary, 'request'>): string[] =>
  request ? [oneLine(`${request.id}: ${formatRequestActivity(request)}`)] : [];

const formatSteps = ({ steps = [] }: Pick<StackSummary, 'steps'>, nowMs: number): string[] =>
  steps.map((step) => oneLine(`${formatStep(step)} (${formatAge(nowMs - step.sinceMs)})`));

function formatActivities({ activities = [] }: Pick<StackSummary, 'activities'>, nowMs: number): string[] {
  return activities.map((activity) => {
    const stage = activity.isEnding
      ? '; cancelled, and cleaning up'
      : activity.isStoring
        ? '; storing what it has read'
        : '';
    return oneLine(`${nameActivity(activity)} has been running for ${formatAge(nowMs - activity.sinceMs)}${stage}`);
  });
}

function formatLeftBehind(io: Painter, { name, leftBehind }: Pick<StackSummary, 'name' | 'leftBehind'>): string[] {
  if (!leftBehind) return [];
  return [
    ...leftBehind.map(({ message }) => io.paint('yellow', oneLine(message))),
    `once you have dealt with that data, run \`${formatAcknowledge(name)}\``,
  ];
}

function formatUnsetVariables(io: Painter, { unsetVariables }: Pick<StackSummary, 'unsetVariables'>): string[] {
  return unsetVariables ? [io.paint('yellow', oneLine(formatUnsetNames(unsetVariables)))] : [];
}

const formatDroppedIncludes = ({ droppedIncludes = [] }: Pick<StackSummary, 'droppedIncludes'>): string[] =>
  droppedIncludes.map(({ message }) => oneLine(message));

function formatUpdates(
  { name, availableUpdates }: Pick<StackSummary, 'name' | 'availableUpdates'>,
  nowMs: number,
): string[] {
  if (!availableUpdates) return [];
  return [
    ...availableUpdates.map(
      ({ service, image, digest, foundAtMs }) =>
        `new image for ${service}: ${image} (${digest}), found ${formatAge(nowMs - foundAtMs)} ago`,
    ),
    `to deploy now, run \`windlass apply ${name}\``,
  ];
}

const listHoldEnds = ({ summary }: StackSummary, kind: StackHold['kind']): string[] =>
  summary.holds.flatMap((hold) => (hold.kind === kind ? hold.end.help : []));

/** Says what broke on the copy, and what it logged. */
const formatGateFailure = ({ conditions, lastRehearsal }: StackStatus, message: string): string[] => [
  oneLine(message),
  ...findGateLog(conditions, lastRehearsal).map((line) => `| ${oneLine(line)}`),
];

const HELD_BY_GATE = 'the update has not passed its rehearsal';

type Row = [key: string, text: string];

export function formatStatus(io: Painter, status: StackStatus, nowMs: number): string {
  const { lastRun, summary } = status;
  // The gate's failure is shown once, at the end.
  const held = summary.holds.find(({ kind }) => kind === 'gate')?.message;
  const quote = (message: string): string => (message === held ? HELD_BY_GATE : message);
  const formatDetail = (separator: string, message: string): string =>
    message === '' || message === held ? '' : separator + oneLine(message);
  const conditions = status.conditions.map((condition) => ({
    ...condition,
    message: quote(condition.message),
    revision: nameCommit(status, condition),
  }));
  const rows: Row[] = [['stack', io.paint('bold', status.name)], ...formatDeployed(io, status, nowMs)];
  rows.push(...formatStory(io, status, quote));
  if (status.attempt) {
    // The count runs on across commits that leave the stack alone, so it belongs to no single one.
    const { count, lastFault } = status.attempt;
    rows.push(['attempt', `${count}${lastFault ? `: ${lastFault.code}${formatDetail(' ', lastFault.message)}` : ''}`]);
  }
  rows.push(...formatOpenMatters(io, status, nowMs), ...formatUpkeep(io, status, nowMs));
  if (lastRun) rows.push(['last run', `${lastRun.operation} ${lastRun.outcome}${formatDetail(': ', lastRun.message)}`]);
  const causes = summary.failed?.causes ?? lastRun?.causes;
  if (causes && listOutsideCauses(causes).length > 0) rows.push(['changed', oneLine(formatCauses(causes))]);
  const next = summary.nextStep && oneLine(summary.nextStep.help);
  if (next) rows.push(['next', next]);
  const healthCheck = status.healthCheck ?? (status.attempt ? lastRun?.healthCheck : undefined);
  return [
    ...rows.map(([key, text]) => `${key.padEnd(9)} ${text}`),
    ...(status.conditions.length > 0 ? ['', formatConditions(conditions, nowMs)] : []),
    ...(held ? ['', ...formatGateFailure(status, held)] : []),
    ...(healthCheck === undefined ? [] : ['', ...formatHealthCheck(healthCheck)]),
    ...(status.keptLog ? ['', ...formatKeptLog(status.keptLog)] : []),
    ...(lastRun?.output ? ['', 'the database printed:', ...lastRun.output.map((line) => `| ${oneLine(line)}`)] : []),
  ].join('\n');
}

/** Healthy and Drifted are about the running version, and name it as the line `deployed` does. */
function nameCommit({ restoredVersions, summary: { running } }: StackStatus, { type, revision }: Condition): string {
  const restored = restoredVersions?.[revision];
  if (restored) return restored.commit ?? 'archive';
  const isOfRunning = (type === 'Healthy' || type === 'Drifted') && revision === running?.revision;
  return (isOfRunning && running.commit?.id) || revision;
}

const formatChange = ({ id, subject, restored }: CommitSummary): string =>
  restored ? formatRestored(restored) : oneLine(`${id.slice(0, 12)} (${subject})`);

/** A manual rollback may leave a version that has never failed, and a service may fail through no fault of its version. */
const VERDICTS = {
  undeployed: 'failed',
  'rollback-due': 'rejected',
  'rolled-back': 'rejected',
  deployed: 'change',
} as const;

const CHANGE_NOTES = {
  undeployed: '',
  'rollback-due': ', to be rolled back',
  'rolled-back': ', by the rollback',
  deployed: ', deployed before the failure',
  valid: '',
  revert: ', which returns to the running version',
  invalid: ', which is invalid',
  removal: ', which removes the stack',
} as const;

/** Lists what has failed, what waits, and what holds the stack. */
function formatStory(
  io: Painter,
  { summary, startHold, attempt }: StackStatus,
  quote: (message: string) => string,
): Row[] {
  const { failed, waiting, problem, holds } = summary;
  const rows: Row[] = [];
  if (failed?.commit) rows.push([VERDICTS[failed.state], formatChange(failed.commit) + CHANGE_NOTES[failed.state]]);
  if (problem?.isRetrying && !attempt?.lastFault) rows.push(['retrying', oneLine(problem.message)]);
  if (waiting)
    rows.push(['waiting', formatChange(waiting.commit) + CHANGE_NOTES[waiting.isRevert ? 'revert' : waiting.state]]);
  for (const { kind, service, message, untilMs, end } of holds) {
    if (kind === 'start-check') {
      for (const stake of startHold?.stakes ?? [message]) rows.push(['at stake', io.paint('yellow', oneLine(stake))]);
      if (end.help !== summary.nextStep?.help) rows.push(['cure', oneLine(end.help)]);
      continue;
    }
    const until = untilMs > 0 ? `, until ${new Date(untilMs).toISOString()}` : '';
    rows.push(['hold', oneLine(`${service && `service ${service} `}${quote(message)}${until}`)]);
  }
  return rows;
}

function formatDeployed(io: Painter, status: StackStatus, nowMs: number): Row[] {
  const { node, swarm, applied, lastRun, liveServices } = status;
  const rows: Row[] = [];
  if (node !== LOCAL_NODE) rows.push(['node', node]);
  if (swarm) rows.push(['runtime', 'swarm']);
  if (applied) {
    const { commit, restored, isPartlyReplaced } = status.summary.running ?? {};
    const version = restored
      ? formatRestored(restored)
      : commit
        ? formatChange(commit)
        : (applied.commitId ?? applied.revision).slice(0, 12);
    const note = isPartlyReplaced ? '; an unfinished deploy has changed containers since' : '';
    rows.push(['deployed', `${version}, ${formatAge(nowMs - getDeployTime(applied))} ago${note}`]);
    for (const { name, image, replicas } of liveServices || swarm?.services?.length ? [] : applied.desired.services)
      rows.push([
        'service',
        `${name}  ${image}  ×${replicas}${applied.roles[name] === 'completed' ? '  one-shot' : ''}${isPartlyReplaced ? '  before the unfinished deploy' : ''}`,
      ]);
  } else rows.push(['deployed', lastRun?.operation === 'uninstall' ? 'no longer' : 'never']);
  rows.push(...toRows('service', liveServices?.map(formatLiveService) ?? []));
  if (swarm) rows.push(...formatSwarm(io, swarm));
  return rows;
}

function formatLiveService({ name, instances, running, replicas, isOneShot }: ServiceStatus): string {
  if (instances.length === 0) return `${name}  no container`;
  const images = [...new Set(instances.map(({ image }) => image))].join(', ');
  return oneLine(`${name}  ${images}  ${isOneShot ? 'one-shot' : `${running}/${replicas} running`}`);
}

const toRows = (key: string, lines: readonly string[]): Row[] => lines.map((line) => [key, line]);

/** Lists the work that is under way, and what waits for a person. */
const formatOpenMatters = (io: Painter, status: StackStatus, nowMs: number): Row[] => [
  ...toRows('request', formatRequest(status)),
  ...toRows('running', formatActivities(status, nowMs)),
  ...toRows('step', formatSteps(status, nowMs)),
  ...(status.serviceFiles ?? []).map(
    ({ path, change }): Row => ['file', `${oneLine(path)}  owned by the service (${change})`],
  ),
  ...toRows('data', formatLeftBehind(io, status)),
  ...toRows('warning', formatUnsetVariables(io, status)),
  ...toRows('include', formatDroppedIncludes(status)),
  ...toRows('update', formatUpdates(status, nowMs)),
];

/** Lists the stack's backups, drills and jobs, and its last rehearsal. */
function formatUpkeep(io: Painter, status: StackStatus, nowMs: number): Row[] {
  const rows: Row[] = [];
  if (status.backup) rows.push(...formatBackup(io, status.backup, nowMs));
  if (status.drill) rows.push(...formatDrill(io, status.drill, nowMs));
  if (status.protection?.state === 'off') rows.push(['backups', 'off (`backup.schedule: never`)']);
  for (const { message, help } of [status.protection?.warnings ?? [], status.blindSpot ?? []].flat())
    rows.push(['warning', io.paint('yellow', oneLine(`${message}; ${help}`))]);
  for (const job of status.jobs ?? []) rows.push(['job', formatJob(io, job, nowMs)]);
  if (status.lastRehearsal) {
    const { revision, outcome, step, atMs } = status.lastRehearsal;
    const commit = status.rehearsedCommitId ?? revision;
    const note = status.rehearsalNote ? `; ${oneLine(status.rehearsalNote)}` : '';
    const result = `${outcome === 'failed' ? `failed at ${step}` : outcome}${note}`;
    rows.push(['rehearsal', `${commit.slice(0, 12)} on a copy, ${formatAge(nowMs - atMs)} ago: ${result}`]);
    for (const line of listObservations(status.lastRehearsal)) rows.push(['warning', io.paint('yellow', line)]);
  }
  return rows;
}

function formatSwarm(io: Painter, { services, error }: SwarmStatus): Row[] {
  if (error) return [['tasks', io.paint('yellow', `unknown: ${oneLine(error.message)}`)]];
  if (services.length === 0) return [['tasks', io.paint('red', 'none: the Swarm has no service of this stack')]];
  return services.flatMap(({ service, image, mode, running, desired, tasks }): Row[] => [
    ['service', `${service}  ${image}  ${running}/${desired} running${mode === 'replicated' ? '' : `  ${mode}`}`],
    ...tasks.map(
      ({ name, node, state, error }): Row => [
        '  task',
        `${name}  ${oneLine(node ?? '-')}  ${error === null ? state : io.paint('red', `${state}: ${oneLine(error)}`)}`,
      ],
    ),
  ]);
}

export const formatElapsed = (ms: number): string => (ms < 10_000 ? `${(ms / 1000).toFixed(1)}s` : formatAge(ms));

const formatTiming = ({
  schedule,
  timezone = 'UTC',
  nextMs,
  isAheadOfSchedule,
}: ScheduleStatus & { readonly isAheadOfSchedule?: true }): string =>
  `${schedule} ${timezone}${nextMs === null ? '' : `, ${isAheadOfSchedule ? 'first backup' : 'next'} ${new Date(nextMs).toISOString().slice(0, 16)}Z`}`;

type JobStatus = NonNullable<StackSummary['jobs']>[number];

const hasProblem = ({ state }: JobStatus): boolean => state === 'failing' || state === 'overdue';

const formatJobProblems = (io: Painter, { jobs = [] }: StackSummary, nowMs: number): string[] =>
  jobs.filter(hasProblem).map((job) => `job ${formatJob(io, job, nowMs)}`);

function formatJob(io: Painter, job: JobStatus, nowMs: number): string {
  const { name, state, schedule, pausedBy, overdueSinceMs, running, last } = job;
  const facts = [
    pausedBy ? `paused (${pausedBy})` : overdueSinceMs ? `overdue by ${formatAge(nowMs - overdueSinceMs)}` : state,
    running && `running for ${formatAge(nowMs - running.startedAtMs)}`,
    last && `${last.outcome} ${formatAge(nowMs - last.endedAtMs)} ago${last.message && `: ${last.message}`}`,
    schedule && formatTiming(job),
  ];
  const text = `${oneLine(name)}  ${oneLine(facts.filter(Boolean).join('; '))}`;
  return hasProblem(job) ? io.paint('red', text) : text;
}

function formatDrill(
  io: Painter,
  { last, verified, ...timing }: NonNullable<StackStatus['drill']>,
  nowMs: number,
): Row[] {
  const rows: Row[] = [];
  if (last) {
    const text = `${last.archive.slice(0, 12) || 'no archive'}, ${last.outcome} ${formatAge(nowMs - last.atMs)} ago, took ${formatElapsed(last.durationMs)}: ${oneLine(last.message)}`;
    rows.push(['drill', last.outcome === 'failed' || last.outcome === 'partial' ? io.paint('red', text) : text]);
  } else rows.push(['drill', io.paint('yellow', 'none yet')]);
  if (verified && verified.archive !== last?.archive)
    rows.push(['verified', `${verified.archive.slice(0, 12)}, ${formatAge(nowMs - verified.atMs)} ago`]);
  if (timing.schedule !== null) rows.push(['drills', formatTiming(timing)]);
  return rows;
}

function formatBackup(
  io: Painter,
  { last, failing, overdueSinceMs, ...timing }: NonNullable<StackStatus['backup']>,
  nowMs: number,
): Row[] {
  const rows: Row[] = [];
  if (last)
    rows.push([
      'backup',
      `${last.archive.slice(0, 12)}, ${formatAge(nowMs - last.atMs)} ago, ${formatDataSize(last.sizeBytes)}, took ${formatElapsed(last.durationMs)}, ${last.readAtMs === null ? '' : `integrity checked ${formatAge(nowMs - last.readAtMs)} ago, `}${last.verifiedAtMs === null ? 'never verified' : `verified ${formatAge(nowMs - last.verifiedAtMs)} ago`}`,
    ]);
  else rows.push(['backup', io.paint('yellow', 'none yet')]);
  if (timing.schedule !== null) rows.push(['schedule', formatTiming(timing)]);
  if (last?.partial) rows.push(['partial', io.paint('yellow', 'the last archive is not whole')]);
  if (overdueSinceMs !== null)
    rows.push(['overdue', io.paint('red', `a backup was due ${formatAge(nowMs - overdueSinceMs)} ago`)]);
  if (failing)
    rows.push([
      'failing',
      io.paint(
        'red',
        `${failing.failures} attempt${failing.failures === 1 ? '' : 's'} in ${formatAge(nowMs - failing.sinceMs)}: ${failing.code} ${oneLine(failing.message)}`,
      ),
    ]);
  return rows;
}

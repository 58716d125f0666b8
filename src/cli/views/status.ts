// Formats stack status: a table of all stacks, or the details of one.

import type { StackStatus, SwarmStatus } from '../../app/stacks/details.ts';
import type { StackSummary } from '../../app/stacks/status.ts';
import { oneLine } from '../../core/escape-text.ts';
import { formatRequestActivity } from '../../core/request/activity.ts';
import { formatSize } from '../../core/size.ts';
import { formatUnsetNames } from '../../core/state/desired.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import { formatRestored } from '../../core/state/revision.ts';
import { isPseudoStack } from '../../core/state/stack-id.ts';
import { nameActivity } from '../../core/status/activity.ts';
import { findCondition } from '../../core/status/condition.ts';
import { formatStep } from '../../core/status/current-step.ts';
import { formatAge, formatConditions } from '../../core/status/format-condition.ts';
import { groupWarnings } from '../../core/status/group-warnings.ts';
import { findProblem, isServiceFailure } from '../../core/status/next-step.ts';
import { findGateFailure, findGateLog, listObservations } from '../../core/status/rehearsal.ts';
import { formatCauses, listOutsideCauses } from '../../core/status/run-cause.ts';
import type { ScheduleStatus } from '../../core/status/schedule.ts';
import { formatAcknowledge } from '../../core/storage/record.ts';
import type { Painter } from '../io.ts';
import { formatHealthCheck, formatKeptLog } from './fault.ts';
import { formatHold } from './plan.ts';
import { formatTable } from './table.ts';

/** Returns the message of a failing Healthy condition, unless the Ready condition already gives the same reason. */
function describeOutage(status: StackSummary): string {
  const healthy = findCondition(status.conditions, 'Healthy');
  const isDown = healthy?.status === 'False' && healthy.reason !== 'Stopped';
  return isDown && healthy.reason !== findCondition(status.conditions, 'Ready')?.reason ? healthy.message : '';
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
      status.restoredFrom ? 'archive' : (status.revision?.slice(0, 7) ?? '-'),
      findCondition(status.conditions, 'Healthy')?.status ?? '-',
      findCondition(status.conditions, 'Drifted')?.status ?? '-',
      ready ? formatAge(nowMs - ready.sinceMs) : '-',
      ...(hasBackups ? [formatProtectionState(status)] : []),
      [describeOutage(status), ready?.message].filter(Boolean).join('; '),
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
      ...formatGateHelp(status),
      ...formatActivities(status, nowMs),
      ...formatSteps(status, nowMs),
      ...formatLeftBehind(io, status),
      ...formatUnsetVariables(io, status),
      ...formatDroppedIncludes(status),
      ...formatUpdates(status, nowMs),
      ...formatJobProblems(io, status, nowMs),
    ].map((line) => `${isRemoved(status) ? 'removed stack ' : ''}${status.name}: ${line}`),
  );
  const refused = listed
    .flatMap(({ conditions }) => findCondition(conditions, 'Verified') ?? [])
    .find(({ reason }) => reason === 'HistoryRewritten');
  if (refused) notes.push(findProblem('', [refused])?.help ?? '');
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

/** Says what broke on the copy, what it logged, and what to do next. */
function formatGateFailure({ name, conditions, lastRehearsal, nextStep }: StackStatus, message: string): string[] {
  return [
    oneLine(message),
    ...findGateLog(conditions, lastRehearsal).map((line) => `| ${oneLine(line)}`),
    ...(nextStep && !isServiceFailure(nextStep.reason)
      ? [oneLine(nextStep.help)]
      : formatGateHelp({ name, conditions })),
  ];
}

function formatGateHelp({ name, conditions }: Pick<StackSummary, 'name' | 'conditions'>): string[] {
  const problem = findGateFailure(conditions) && findProblem(name, conditions);
  return problem ? [problem.help] : [];
}

type Row = [key: string, text: string];

export function formatStatus(io: Painter, status: StackStatus, nowMs: number): string {
  const { lastRun, nextStep } = status;
  // The gate's failure is shown once, at the end.
  const held = findGateFailure(status.conditions)?.message;
  const quote = (message: string): string => (message === held ? '(see below)' : message);
  const conditions = status.conditions.map((condition) => ({
    ...condition,
    message: quote(condition.message),
    revision: status.restoredVersions?.[condition.revision] ? 'archive' : condition.revision,
  }));
  const rows: Row[] = [['stack', io.paint('bold', status.name)], ...formatDeployed(io, status, nowMs)];
  if (status.attempt) {
    const { count, revision, lastFault } = status.attempt;
    rows.push([
      'attempt',
      `${count} at ${formatVersion(status, revision)}${lastFault ? `: ${lastFault.code} ${oneLine(quote(lastFault.message))}` : ''}`,
    ]);
  }
  rows.push(...formatOpenMatters(io, status, nowMs), ...formatUpkeep(io, status, nowMs));
  for (const hold of status.holds) rows.push(['hold', formatHold(hold)]);
  if (lastRun)
    rows.push([
      'last run',
      `${lastRun.operation} ${lastRun.outcome}${lastRun.message ? `: ${oneLine(quote(lastRun.message))}` : ''}`,
    ]);
  if (lastRun?.causes && listOutsideCauses(lastRun.causes).length > 0)
    rows.push(['changed', oneLine(formatCauses(lastRun.causes))]);
  // The messages of the other problems have their own advice.
  if (nextStep && (isServiceFailure(nextStep.reason) || nextStep.reason === 'HistoryRewritten'))
    rows.push(['next', oneLine(nextStep.help)]);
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

function formatVersion({ restoredVersions, restoredFrom, applied }: StackStatus, revision: string): string {
  // A server of an earlier release sends only `restoredFrom`.
  const deployed = restoredFrom && revision === applied?.revision ? { archive: restoredFrom } : null;
  const restored = restoredVersions?.[revision] ?? deployed;
  return restored ? formatRestored(restored) : revision.slice(0, 12);
}

function formatDeployed(io: Painter, status: StackStatus, nowMs: number): Row[] {
  const { node, swarm, applied, lastRun } = status;
  const rows: Row[] = [];
  if (node !== LOCAL_NODE) rows.push(['node', node]);
  if (swarm) rows.push(['runtime', 'swarm']);
  if (applied) {
    rows.push(['deployed', `${formatVersion(status, applied.revision)}, ${formatAge(nowMs - applied.atMs)} ago`]);
    // These rows show the deployed spec. The conditions show the live state.
    for (const { name, image, replicas } of swarm?.services?.length ? [] : applied.desired.services)
      rows.push([
        'service',
        `${name}  ${image}  ×${replicas}${applied.roles[name] === 'completed' ? '  one-shot' : ''}`,
      ]);
  } else rows.push(['deployed', lastRun?.operation === 'uninstall' ? 'no longer' : 'never']);
  if (swarm) rows.push(...formatSwarm(io, swarm));
  return rows;
}

const toRows = (key: string, lines: readonly string[]): Row[] => lines.map((line) => [key, line]);

function formatStartHold(io: Painter, { startHold }: StackStatus): Row[] {
  if (!startHold) return [];
  const stakes = startHold.stakes.map((stake) => io.paint('yellow', oneLine(stake)));
  return [...toRows('at stake', stakes), ['next', oneLine(startHold.cure)]];
}

/** Lists the work that is under way, and what waits for a person. */
const formatOpenMatters = (io: Painter, status: StackStatus, nowMs: number): Row[] => [
  ...toRows('request', formatRequest(status)),
  ...toRows('running', formatActivities(status, nowMs)),
  ...toRows('step', formatSteps(status, nowMs)),
  ...(status.serviceFiles ?? []).map(
    ({ path, change }): Row => ['file', `${oneLine(path)}  owned by the service (${change})`],
  ),
  ...formatStartHold(io, status),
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
    const note = status.rehearsalNote ? `; ${oneLine(status.rehearsalNote)}` : '';
    const result = `${outcome === 'failed' ? `failed at ${step}` : outcome}${note}`;
    rows.push(['rehearsal', `${revision.slice(0, 12)} on a copy, ${formatAge(nowMs - atMs)} ago: ${result}`]);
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

const formatTiming = ({ schedule, timezone = 'UTC', nextMs }: ScheduleStatus): string =>
  `${schedule} ${timezone}${nextMs === null ? '' : `, next ${new Date(nextMs).toISOString().slice(0, 16)}Z`}`;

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
      `${last.archive.slice(0, 12)}, ${formatAge(nowMs - last.atMs)} ago, ${formatSize(last.sizeBytes)}, took ${formatElapsed(last.durationMs)}, ${last.readAtMs === null ? '' : `integrity checked ${formatAge(nowMs - last.readAtMs)} ago, `}${last.verifiedAtMs === null ? 'never verified' : `verified ${formatAge(nowMs - last.verifiedAtMs)} ago`}`,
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

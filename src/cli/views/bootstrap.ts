// Formats what a bootstrap found, and the commands that come next.
import type { BootstrapResult, KitCheck, StackReport } from '../../app/self-backup/report.ts';
import { formatAge } from '../../core/status/format-condition.ts';
import { formatTable } from './table.ts';

const quote = (word: string): string => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

const formatTime = (atMs: number, nowMs: number): string => `${formatAge(Math.max(0, nowMs - atMs))} ago`;

function describeStack({ stack, state, archive, requestId, missingPaths, holds }: StackReport, nowMs: number): string {
  const original = archive?.stack === stack ? '' : ` of ${archive?.stack}`;
  const restored = archive?.restoredAtMs ? ` and restored ${formatTime(archive.restoredAtMs, nowMs)}` : '';
  const source =
    archive && `archive ${archive.id.slice(0, 12)}${original}, made ${formatTime(archive.madeAtMs, nowMs)}${restored}`;
  const details: Record<StackReport['state'], string> = {
    kept: 'is still on its node',
    waits: `for its data in the ${archive?.isPartial ? 'partial ' : ''}${source}${requestId ? `, which request ${requestId} restores` : ''}`,
    'no-archive': `its data is gone; to deploy it empty, run \`windlass resume ${stack}\``,
    new: `has no data, and is deployed from git${missingPaths.length > 0 ? ` once ${missingPaths.join(', ')} is back` : ''}`,
    retired: 'was moved or removed, and is not brought back',
    unchecked: 'run this command again once its node can be checked',
  };
  return [details[state], ...holds.map(({ kind, reason }) => `${kind}${reason && `: ${reason}`}`)].join('; ');
}

export function formatRestored(result: BootstrapResult, nowMs: number): string {
  const rows = result.stacks.map((stack) => [stack.stack, stack.state, describeStack(stack, nowMs)]);
  return [
    `Restored the controller from its backup of ${formatTime(result.backup.madeAtMs, nowMs)}.`,
    `  settings  ${result.settingsPath}`,
    `  state     ${result.stateDir}`,
    ...(rows.length > 0 ? ['', formatTable(['STACK', 'STATE', 'DETAIL'], rows, Number.POSITIVE_INFINITY)] : []),
  ].join('\n');
}

export function formatStartStep({ environmentFile, workDir, flags }: BootstrapResult): string {
  const variables = environmentFile === null ? [] : [`set -a && . ${quote(environmentFile)}`];
  const start = [`cd ${quote(workDir)}`, ...variables, ['windlass run', ...flags.map(quote)].join(' ')];
  return `\nStart the controller as a service, or with:\n  ${start.join(' && ')}`;
}

export const formatRequestStep = (request: readonly string[]): string =>
  `\nRequest the recovery in your clone:\n  ${request.map(quote).join(' ')}`;

export const formatNextSteps = (result: BootstrapResult): string =>
  [formatStartStep(result), ...(result.request ? [formatRequestStep(result.request)] : [])].join('\n');

export const formatKitCheck = ({ backup }: KitCheck, nowMs: number): string =>
  `the kit opens the backup of ${formatTime(backup.madeAtMs, nowMs)} in ${backup.store}; nothing was changed`;

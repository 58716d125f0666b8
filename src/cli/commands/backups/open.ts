// `windlass backups open`: runs an archive beside the live stack, and says how to reach it.
import type { OpenedBackup } from '../../../app/backups/open.ts';
import { oneLine } from '../../../core/escape-text.ts';
import { Fault } from '../../../core/fault.ts';
import { parseBackupTime } from '../../../core/opened-backup/archive-times.ts';
import { parsePortRequest } from '../../../core/opened-backup/ports.ts';
import { quoteWord } from '../../../core/request/commands.ts';
import { formatDuration } from '../../../core/spec/duration.ts';
import { formatAge } from '../../../core/status/format-condition.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { identifyCaller } from '../../caller.ts';
import { type Command, type CommandContext, durationFlag, listFlag, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { withTransferLine } from '../../transfer-line.ts';

const DEFAULT_DURATION_MS = 2 * 3_600_000;
/** The flags that are repeated in the commands that this one prints, so that they find the same state and nodes. */
const LOCATING_FLAGS = ['config', 'state', 'host'];

const formatSecond = (ms: number): string => `${new Date(ms).toISOString().slice(0, 19)}Z`;

export const openBackup: Command = {
  path: ['backups', 'open'],
  summary: 'run an archive beside the live stack, to read from it',
  details:
    'Restores the archive as an isolated temporary stack, as a drill does. Prints an address on 127.0.0.1 for each published port, and the command for the client of each database. The live stack is not touched. Ctrl+C or the time limit removes the copy, with all that was written to it.',
  usage: 'STACK',
  example: 'windlass backups open wiki --at 1d --port web:80',
  arity: [1, 1],
  drains: true,
  stopNotice: 'removing the copy',
  flags: {
    archive: { type: 'string', value: 'ID', help: 'the archive to open instead of the latest backup' },
    at: {
      type: 'string',
      value: 'TIME',
      help: 'open the last backup before an ISO time, or a duration ago such as 1d',
    },
    port: {
      type: 'string',
      value: '[LOCAL:]SERVICE:PORT',
      multiple: true,
      help: 'also give this port an address; may be repeated',
    },
    for: { type: 'string', value: '2h', help: 'remove the copy after this time' },
  },
  async run(context) {
    const { io, env, flags, args, openApp, call } = context;
    const [archive, at] = [textFlag(flags, 'archive'), textFlag(flags, 'at')];
    if (archive !== undefined && at !== undefined) throw new UsageError('give either --archive or --at, not both');
    const ports = listFlag(flags, 'port').map(parsePortRequest);
    const durationMs = durationFlag(flags, 'for', DEFAULT_DURATION_MS);
    const app = await openApp('state');
    const atMs = at === undefined ? undefined : parseBackupTime(at, app.system.nowMs());
    // This shows a user who meant a month by `1m`, or UTC by a time without a zone, how the time was read.
    if (atMs !== undefined) io.log(`looking for the last backup up to ${formatSecond(atMs)}`);
    // Closing the terminal also removes the temporary stack. Nothing is printed after that, because a write to the
    // closed terminal would end the process before the stack is removed.
    const hangUp = new AbortController();
    const onHangUp = (): void => hangUp.abort(new Fault('CANCELLED', 'the terminal was closed'));
    const progress = withTransferLine(io, call);
    const note = (line: string): void => void (hangUp.signal.aborted || progress.note(line));
    process.on('SIGHUP', onHangUp);
    try {
      const { copy } = await app.backups.open(
        { stack: args[0] ?? '', archive, atMs, ports, durationMs },
        {
          ...call,
          stop: AbortSignal.any([call.stop, hangUp.signal]),
          trigger: identifyCaller(env),
          note,
          ...(progress.onTransfer && { onTransfer: (state) => hangUp.signal.aborted || progress.onTransfer?.(state) }),
          onItem(opened) {
            for (const warning of opened.warnings) note(`warning: ${warning}`);
            printOpened(context, opened, app.system.nowMs());
            if (opened.ports.length > 0)
              note('in a browser, watch the address bar: any other address than these may be the live site');
            note(`open for ${formatDuration(durationMs)}; press Ctrl+C to remove the copy sooner`);
          },
        },
      );
      note(`removed ${copy}`);
      return EXIT.done;
    } finally {
      process.off('SIGHUP', onHangUp);
    }
  },
};

function formatExecCommand(
  { env, flags }: CommandContext,
  { copy, service, user, command }: OpenedBackup['databases'][number],
): string {
  const options = [
    ...LOCATING_FLAGS.map((name) => [name, textFlag(flags, name)] as const),
    ['user', user] as const,
  ].flatMap(([name, value]) => (value === undefined ? [] : [`--${name}`, value]));
  const program = env['SUDO_USER'] ? ['sudo', 'windlass'] : ['windlass'];
  return [...program, 'stack', 'exec', copy, service, ...options, '--', ...command].map(quoteWord).join(' ');
}

function printOpened(context: CommandContext, opened: OpenedBackup, nowMs: number): void {
  const { io, json } = context;
  const databases = opened.databases.map((client) => {
    const { copy, service, kind } = client;
    return { copy, service, kind, command: formatExecCommand(context, client) };
  });
  if (json) {
    io.json({ ...opened, databases });
    return;
  }
  for (const { stack, copy, archive, madeAtMs } of [...opened.others, opened]) {
    const time = `${formatSecond(madeAtMs)}, ${formatAge(nowMs - madeAtMs)} ago`;
    io.print(`${copy} runs archive ${archive.slice(0, 12)} of ${stack}, from ${time}`);
  }
  const rows = [
    ...opened.ports.map(({ service, port, address }) => [`${service}:${port}`, address] as const),
    ...databases.map(({ service, command }) => [service, command] as const),
  ];
  const width = Math.max(...rows.map(([label]) => label.length));
  for (const [label, value] of rows) io.print(`  ${oneLine(label).padEnd(width)}  ${value}`);
}

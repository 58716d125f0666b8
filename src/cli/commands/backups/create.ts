// `windlass backup`: backs up a stack, a group or all stacks.

import type { BackupResult } from '../../../app/backups/create.ts';
import { asFault, Fault } from '../../../core/fault.ts';
import { plural } from '../../../core/plural.ts';
import { formatDataSize } from '../../../core/size.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type Command, type CommandContext, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { withHiddenSteps, withTransferLine } from '../../transfer-line.ts';
import { formatFault } from '../../views/fault.ts';
import { formatElapsed } from '../../views/status.ts';

export const backup: Command = {
  path: ['backup'],
  summary: 'back up a deployed stack, a group or all stacks',
  details:
    "The archive contains the stack's data and the files it was deployed from. Exits with 1 if it is partial, although it is kept.",
  usage: 'STACK | --group GROUP|--all',
  example: 'windlass backup shop',
  arity: [0, 1],
  remote: true,
  localFlags: ['group', 'all'],
  flags: {
    group: {
      type: 'string',
      value: 'GROUP',
      help: 'back up each stack of the group, plus a group archive that lists them',
    },
    all: {
      type: 'boolean',
      help: 'back up every deployed stack but those with `schedule: never`, and go on after a failure',
    },
    full: { type: 'boolean', help: 'read all data, even if it is unchanged since the last backup' },
  },
  drains: true,
  async run(context) {
    const { io, json, flags, args, openApp, openServices, call } = context;
    const [stack] = args;
    const group = textFlag(flags, 'group');
    if ([stack, group, flags['all']].filter((choice) => choice !== undefined).length !== 1)
      throw new UsageError('specify either a stack or --group or --all');
    const full = flags['full'] === true;
    if (flags['all']) return backUpAll(context, full);
    const startedAtMs = Date.now();
    const result =
      group === undefined
        ? await (await openServices()).backups.create({ stack: stack ?? '', full }, withTransferLine(io, call))
        : await (await openApp()).backups.createGroup({ group, full }, withTransferLine(io, call));
    if (json) io.json(result);
    else io.print(result.archive);
    const size = formatDataSize(
      ('members' in result ? result.members : [result]).reduce((sum, { sizeBytes }) => sum + sizeBytes, 0),
    );
    const summary = `${stack ?? `group ${group}`}: ${size} in ${formatElapsed(Date.now() - startedAtMs)}`;
    io.log(result.partial ? `backed up only a part of ${summary}` : `backed up ${summary}`);
    return result.partial ? EXIT.failed : EXIT.done;
  },
};

async function backUpAll(context: CommandContext, full: boolean): Promise<number> {
  const { io, json, openApp, stop } = context;
  const { backups } = await openApp();
  const { stacks, skipped } = await backups.selectAll();
  if (stacks.length + skipped.length === 0) throw new Fault('NOT_FOUND', 'cannot back up: no stack is deployed');
  for (const { stack, why } of skipped) io.log(`${stack}: skipped, because ${why}`);
  const archives: (BackupResult & { readonly stack: string })[] = [];
  const failures: { readonly stack: string; readonly code: string; readonly message: string }[] = [];
  for (const stack of stacks)
    try {
      if (stop.aborted) throw new Fault('CANCELLED', 'the command was stopped before this backup');
      const input = { stack, full, waits: true };
      const result = await withHiddenSteps(prefixNotes(context, stack), (call) => backups.create(input, call));
      archives.push({ stack, ...result });
      if (!json) io.print(`${stack}: ${formatNewArchive(result)}`);
    } catch (error) {
      const fault = asFault(error, 'ARCHIVE_FAILED');
      failures.push({ stack, code: fault.code, message: fault.message });
      if (!stop.aborted) io.log(formatFault(io.stderrPainter, fault, { stack }));
    }
  if (json) io.json({ archives, failures, skipped });
  const failed = failures.length > 0 ? `; failed: ${failures.map(({ stack }) => stack).join(', ')}` : '';
  const lacking = archives.filter(({ partial }) => partial).map(({ stack }) => stack);
  const partial = lacking.length > 0 ? `; partial: ${lacking.join(', ')}` : '';
  io.log(`backed up ${archives.length} of ${plural(stacks.length, 'stack')}${partial}${failed}`);
  return failures.length + lacking.length > 0 ? EXIT.failed : EXIT.done;
}

/** Names the stack in each message, for a command that works on several in turn. */
export const prefixNotes = (context: CommandContext, stack: string): CommandContext => ({
  ...context,
  call: { ...context.call, note: (line) => context.call.note(`${stack}: ${line}`) },
});

export const formatNewArchive = ({ archive, sizeBytes, partial }: BackupResult): string =>
  `archive ${archive.slice(0, 12)}, ${formatDataSize(sizeBytes)}${partial ? ', partial' : ''}`;

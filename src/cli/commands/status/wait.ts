// `windlass wait`: blocks until a condition of a stack is true.
import { CONDITION_TYPES } from '../../../core/status/condition.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type Command, durationFlag, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { formatStatus } from '../../views/status.ts';

export const command: Command = {
  path: ['wait'],
  summary: 'wait until a condition of a stack is true',
  details: 'Exits with 1 on timeout.',
  usage: 'STACK',
  example: 'windlass wait shop --for Ready --timeout 2m',
  arity: [1, 1],
  remote: true,
  flags: {
    for: { type: 'string', value: 'CONDITION', help: `one of ${CONDITION_TYPES.join(', ')}; default Ready` },
    timeout: { type: 'string', value: '5m', help: 'how long to wait' },
    revision: {
      type: 'string',
      value: 'COMMIT',
      help: 'require the condition at this commit; `head` is the latest commit',
    },
  },
  async run({ io, json, flags, args, openServices, call }) {
    const input = textFlag(flags, 'for') ?? 'Ready';
    const type = CONDITION_TYPES.find((candidate) => candidate.toLowerCase() === input.toLowerCase());
    if (!type) throw new UsageError(`--for takes one of ${CONDITION_TYPES.join(', ')}, not ${input}`);
    const revisionFlag = textFlag(flags, 'revision');
    if (revisionFlag !== undefined && !/^(head|[0-9a-f]{4,40})$/.test(revisionFlag))
      throw new UsageError(`--revision takes a commit id or \`head\`, not ${revisionFlag}`);
    const timeoutMs = durationFlag(flags, 'timeout', 5 * 60_000);
    const stack = args[0] ?? '';
    const app = await openServices('state');
    const condition = await app.stacks.wait({ stack, type, timeoutMs, revision: revisionFlag ?? null }, call);
    if (condition) {
      if (json) io.json(condition);
      else io.print(`${stack}: ${type} ${condition.reason}`);
      return EXIT.done;
    }
    const status = await app.stacks.get({ stack });
    if (json) io.json(status.conditions.find((candidate) => candidate.type === type) ?? null);
    io.log(`${stack} is not ${type}`);
    io.log(formatStatus(io.stderrPainter, status, app.system.nowMs()));
    return EXIT.failed;
  },
};

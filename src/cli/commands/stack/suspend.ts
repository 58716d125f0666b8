// `windlass suspend`: pauses reconciliation of a stack until it is resumed.
import { parseSuspendReason, parseSuspendUntil } from '../../../core/state/suspension.ts';
import { type Command, textFlag } from '../../command.ts';

export const command: Command = {
  path: ['suspend'],
  summary: 'pause deploys and drift repair for a stack',
  usage: 'STACK',
  example: 'windlass suspend shop --reason "maintenance" --until 2h',
  arity: [1, 1],
  remote: true,
  flags: {
    reason: { type: 'string', value: 'TEXT', help: "the reason, shown in the stack's status" },
    until: {
      type: 'string',
      value: 'TIME',
      help: 'an ISO time or a duration from now; default: until `windlass resume`',
    },
  },
  async run({ io, json, flags, args, openServices }) {
    const reason = parseSuspendReason('--reason', textFlag(flags, 'reason'));
    const app = await openServices('state');
    const stack = args[0] ?? '';
    const untilMs = parseSuspendUntil('--until', textFlag(flags, 'until'), app.system.nowMs());
    const { result, details } = await app.stacks.suspend({ stack, reason, untilMs });
    if (json) io.json(result);
    io.log(`${stack} is suspended${untilMs > 0 ? ` until ${new Date(untilMs).toISOString()}` : ''}`);
    const { activeRun } = details;
    if (activeRun)
      io.log(
        `  a ${activeRun.operation} is in progress. If it is still in its pre hooks, it stops after the current action, restores scaled services and changes nothing. Otherwise it runs to completion.`,
      );
    return 0;
  },
};

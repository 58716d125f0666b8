// `windlass suspend`: pauses reconciliation of a stack until it is resumed.
import { parseDuration } from '../../../core/spec/duration.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type Command, textFlag } from '../../command.ts';

const MAX_REASON_LENGTH = 500;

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
    const reason = textFlag(flags, 'reason') ?? '';
    if (reason.length > MAX_REASON_LENGTH)
      throw new UsageError(`--reason takes at most ${MAX_REASON_LENGTH} characters`);
    const app = await openServices('state');
    const stack = args[0] ?? '';
    const untilMs = parseUntil(textFlag(flags, 'until'), app.system.nowMs());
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

/** Returns the end time, or 0 for an indefinite suspension. A time without a zone is local time. */
function parseUntil(text: string | undefined, nowMs: number): number {
  if (text === undefined) return 0;
  const ms = parseDuration(text);
  const untilMs = ms === null ? (/^\d{4}-\d{2}-\d{2}/.test(text) ? Date.parse(text) : Number.NaN) : nowMs + ms;
  if (!Number.isFinite(untilMs))
    throw new UsageError(
      `--until takes an ISO time such as 2030-01-31T12:00:00Z or a duration such as 2h, not ${text}`,
    );
  if (untilMs <= nowMs) throw new UsageError(`--until ${text} is in the past`);
  return untilMs;
}

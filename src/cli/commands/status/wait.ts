// `windlass wait`: blocks until a condition of some stacks is true.

import { CONDITION_TYPES, type Condition } from '../../../core/status/condition.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type Command, durationFlag, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { FAIL_FAST_FLAG, formatFailure } from '../../fail-fast.ts';
import { formatStatus } from '../../views/status.ts';

export const command: Command = {
  path: ['wait'],
  summary: 'wait until a condition of stacks is true',
  details:
    'Fetches, waits for the latest commit, and prints the steps of the deploys meanwhile. With --server, or if git does not answer, it uses the last fetched commit. Exits with 1 on timeout, or if a stack stalls at that commit.',
  usage: 'STACK…',
  example: 'windlass wait shop-staging shop --fail-fast',
  arity: [1, Number.POSITIVE_INFINITY],
  remote: true,
  readsController: true,
  flags: {
    for: { type: 'string', value: 'CONDITION', help: `one of ${CONDITION_TYPES.join(', ')}; default Ready` },
    timeout: { type: 'string', value: '5m', help: 'how long to wait' },
    revision: {
      type: 'string',
      value: 'COMMIT',
      help: 'require the condition at this commit; `head` is the latest commit',
    },
    'fail-fast': FAIL_FAST_FLAG,
  },
  async run({ io, json, flags, args, openServices, call }) {
    const input = textFlag(flags, 'for') ?? 'Ready';
    const type = CONDITION_TYPES.find((candidate) => candidate.toLowerCase() === input.toLowerCase());
    if (!type) throw new UsageError(`--for takes one of ${CONDITION_TYPES.join(', ')}, not ${input}`);
    const revisionFlag = textFlag(flags, 'revision');
    if (revisionFlag !== undefined && !/^(head|[0-9a-f]{4,40})$/.test(revisionFlag))
      throw new UsageError(`--revision takes a commit id or \`head\`, not ${revisionFlag}`);
    const timeoutMs = durationFlag(flags, 'timeout', 5 * 60_000);
    const failFast = flags['fail-fast'] === true;
    const app = await openServices('state');
    const results = await app.stacks.wait(
      { stacks: args, type, timeoutMs, revision: revisionFlag ?? null, failFast },
      call,
    );
    if (json) io.json(args.length === 1 ? results[0]?.condition : results);
    else
      for (const { stack, outcome, condition } of results)
        if (outcome === 'met') io.print(`${stack}: ${type} ${condition?.reason}`);
    const endedEarly = failFast && results.some(({ outcome }) => outcome === 'failed');
    const unmet = results.filter(({ outcome }) => outcome !== 'met');
    for (const { stack, cause, condition } of unmet) {
      if (endedEarly) io.log(cause === undefined ? `${stack} is not Ready yet` : formatFailure(stack, cause));
      else {
        // The container log is left out of the status, because more people may read the output of a CI job than may
        // read the logs of the containers.
        const { keptLog: _log, ...status } = await app.stacks.get({ stack });
        const isInStatus = cause === undefined || status.conditions.some(({ message }) => message === cause);
        const scope = condition?.status === 'True' && cause === undefined ? ' at the awaited version' : '';
        io.log(`${stack} is not ${type}${scope}${isInStatus ? '' : `: ${cause}`}`);
        io.log(
          formatStatus(
            io.stderrPainter,
            { ...status, conditions: omitRepeatedMessages(status.conditions) },
            app.system.nowMs(),
          ),
        );
      }
    }
    return unmet.length > 0 ? EXIT.failed : EXIT.done;
  },
};

/** Ready, Stalled and Healthy often have the same cause. */
const omitRepeatedMessages = (conditions: readonly Condition[]): readonly Condition[] =>
  conditions.map((condition) =>
    conditions.find(({ message }) => message === condition.message) === condition
      ? condition
      : { ...condition, message: '' },
  );

// `windlass reconcile`: triggers the running controller, or reconciles once in this process if there is none.

import type { LocalReconcile } from '../../../app/deployments/reconcile.ts';
import { Fault } from '../../../core/fault.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { identifyCaller } from '../../caller.ts';
import { type Command, durationFlag } from '../../command.ts';
import { EXIT, getApplyExitCode, toExitCode } from '../../exit-codes.ts';
import { FAIL_FAST_FLAG, formatFailure } from '../../fail-fast.ts';
import type { Io } from '../../io.ts';
import { createProgressObserver, VERBOSE_FLAG } from '../../progress.ts';
import { formatFault } from '../../views/fault.ts';
import { formatPlan } from '../../views/plan.ts';

export const command: Command = {
  path: ['reconcile'],
  summary: 'fetch the source and reconcile now',
  details:
    'Triggers the running controller, which also evaluates requests. Without a controller, reconciles once in this process, which neither prunes stacks nor executes requests. Deploy windows apply either way; `windlass apply` overrides them.',
  usage: 'STACK… | --all',
  example: 'windlass reconcile shop --wait',
  arity: [0, Number.POSITIVE_INFINITY],
  remote: true,
  localFlags: ['verbose'],
  drains: true,
  flags: {
    all: { type: 'boolean', help: 'reconcile every stack' },
    'check-images': {
      type: 'boolean',
      help: 'first ask the registry whether tags have moved, and deploy the new images',
    },
    'without-data': { type: 'boolean', help: 'let the held change of the named stacks go ahead without their data' },
    'accept-loss': {
      type: 'boolean',
      help: 'let the held change of the named stacks go ahead in spite of another loss',
    },
    'skip-rehearsal': {
      type: 'boolean',
      help: 'deploy the waiting commit of the named stacks without its rehearsal; the backup is still taken',
    },
    wait: { type: 'boolean', help: 'wait until the stacks are Ready at the latest commit' },
    'fail-fast': FAIL_FAST_FLAG,
    timeout: { type: 'string', value: '5m', help: 'how long to wait' },
    verbose: VERBOSE_FLAG,
  },
  async run({ io, json, flags, args: stacks, openServices, call, env }) {
    if (stacks.length === 0 && !flags['all']) throw new UsageError('specify a stack or --all');
    if (stacks.length > 0 && flags['all']) throw new UsageError('specify either a stack or --all, not both');
    const failFast = flags['fail-fast'] === true;
    if (failFast && !flags['wait']) throw new UsageError('--fail-fast has no effect without --wait');
    for (const flag of ['without-data', 'accept-loss', 'skip-rehearsal'])
      if (flags[flag] && stacks.length === 0)
        throw new UsageError(
          `--${flag} applies only to named stacks\n  help     run \`windlass reconcile STACK --${flag}\``,
        );
    const input = {
      stacks,
      failFast,
      skipRehearsal: flags['skip-rehearsal'] === true,
      withoutData: flags['without-data'] === true,
      acceptLoss: flags['accept-loss'] === true,
      checkImages: flags['check-images'] === true,
      wait: flags['wait'] === true,
      timeoutMs: durationFlag(flags, 'timeout', 5 * 60_000),
    };
    const app = await openServices('state');
    const { result, details } = await app.deployments.reconcile(input, {
      ...call,
      user: identifyCaller(env),
      progress: await createProgressObserver(io, flags),
      onPreview: (plan) => io.log(formatPlan(io.stderrPainter, plan, { showsDigest: flags['verbose'] === true })),
    });
    if (json) io.json(result);
    if (details) {
      const code = reportLocalReconcile(io, details, input.wait);
      const deployed = 'runs' in result ? result.runs.filter(({ outcome }) => outcome === 'succeeded').length : 0;
      const failed = details.failures.size;
      if (deployed + failed > 0) io.log(`${deployed} deployed${failed > 0 ? `, ${failed} failed` : ''}`);
      return code;
    }
    if (!('ready' in result)) return EXIT.done;
    if (!json) for (const name of result.ready) io.print(`${name}: Ready`);
    for (const name of result.notReady) {
      const cause = result.failures?.find(({ stack }) => stack === name)?.cause;
      io.log(
        cause === undefined
          ? `${name} is not Ready; run \`windlass get ${name}\` for the reason`
          : formatFailure(name, cause),
      );
    }
    return result.notReady.length > 0 ? EXIT.failed : EXIT.done;
  },
};

function reportLocalReconcile(io: Io, { view, failures, readyRequests }: LocalReconcile, wait: boolean): number {
  for (const [stack, fault] of failures) io.log(formatFault(io.stderrPainter, fault, { stack }));
  if (readyRequests instanceof Fault)
    io.log(`cannot evaluate requests:\n${formatFault(io.stderrPainter, readyRequests)}`);
  else if (readyRequests.length > 0)
    io.log(`requests ready but not executed: ${readyRequests.join(', ')}; only \`windlass run\` executes requests`);
  const [first] = failures.values();
  if (first) return toExitCode(first);
  // No controller will deploy a waiting stack later, so it cannot become Ready.
  return wait && view.waiting.size > 0 ? EXIT.failed : getApplyExitCode(view);
}

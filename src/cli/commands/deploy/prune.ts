// `windlass prune`: lists the stacks that were removed from git, and uninstalls them on confirmation.
import { type Command, textFlag } from '../../command.ts';
import { EXIT, toExitCode } from '../../exit-codes.ts';
import { formatFault } from '../../views/fault.ts';
import { formatLostHooks, formatRemoved, formatRetainedStack } from '../../views/plan.ts';

export const command: Command = {
  path: ['prune'],
  summary: 'uninstall stacks that were removed from git',
  details:
    'Prints the stacks and a digest of that list. Pass the digest to --confirm to uninstall them. Volumes are never removed. A stack whose `runtime` changed in git can be pruned by name.',
  usage: '[STACK…]',
  example: 'windlass prune --confirm 0123456789abcdef',
  arity: [0, 100],
  drains: true,
  flags: {
    confirm: { type: 'string', value: 'DIGEST', help: 'the digest that `windlass prune` printed' },
    'skip-hook': {
      type: 'string',
      value: 'PHASE',
      help: 'remove the named stacks without running this hook: pre_uninstall or post_uninstall',
    },
  },
  async run({ io, json, flags, args, openApp, call }) {
    const app = await openApp('state');
    const confirm = textFlag(flags, 'confirm');
    const skipHook = textFlag(flags, 'skip-hook');
    if (confirm !== undefined) {
      const { result, details: failures } = await app.deployments.prune(
        { stacks: args, skipHook, digest: confirm },
        call,
      );
      const { removed } = result;
      if (json) io.json(result);
      else for (const run of removed) io.print(formatRemoved(run));
      for (const [stack, fault] of failures) io.log(formatFault(io.stderrPainter, fault, { stack }));
      if (removed.length + failures.size === 0) io.log('nothing to prune');
      const [first] = failures.values();
      return first ? toExitCode(first) : EXIT.done;
    }
    const { result, details } = await app.deployments.previewPrune({ stacks: args, skipHook });
    const { prunePlan, byRequest, lostHooks, orphans, blocker } = details;
    if (json) {
      io.json(result);
      return EXIT.done;
    }
    for (const candidate of prunePlan.removable)
      io.print(
        [
          `- ${candidate.stack}: ${candidate.runtime === 'swarm' ? 'services, configs, secrets' : 'containers'} and networks; volumes are kept${skipHook ? `, and ${skipHook} is skipped` : ''}`,
          ...formatLostHooks(io, lostHooks.get(candidate.stack)),
        ].join('\n'),
      );
    for (const candidate of prunePlan.kept) io.print(`  ${formatRetainedStack(candidate.stack, byRequest)}`);
    for (const orphan of orphans)
      io.print(
        `  volume ${orphan.volume} of ${orphan.stack}${orphan.swarmNodes?.length ? ` on ${orphan.swarmNodes.join(', ')}` : ''} has been orphaned since ${new Date(orphan.sinceMs).toISOString()}`,
      );
    if (blocker) io.log(formatFault(io.stderrPainter, blocker));
    else if (prunePlan.guard) io.log(`prune is blocked: ${prunePlan.guard}`);
    if (prunePlan.removable.length === 0) io.log('nothing to prune');
    else if (!blocker)
      io.log(
        `remove them with \`windlass prune ${[...args, ...(skipHook ? ['--skip-hook', skipHook] : []), '--confirm'].join(' ')} ${prunePlan.digest}\``,
      );
    return EXIT.done;
  },
};

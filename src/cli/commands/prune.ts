// `windlass prune`: lists the stacks that were removed from git, and uninstalls them on confirmation.
import { type Command, textFlag } from '../command.ts';
import { EXIT, exitOf } from '../exit.ts';
import { formatFault } from '../views/fault.ts';
import { formatLost, formatRemoved, formatStays } from '../views/plan.ts';

export const command: Command = {
  words: ['prune'],
  summary: 'uninstall stacks that were removed from git',
  details:
    'Prints the stacks and a digest of that list. Pass the digest to --confirm to uninstall them. Volumes are never removed.',
  usage: '[STACK…]',
  example: 'windlass prune --confirm 0123456789abcdef',
  arity: [0, 100],
  drains: true,
  flags: { confirm: { type: 'string', value: 'DIGEST', help: 'the digest that `windlass prune` printed' } },
  async run({ io, json, flags, args, surface: openApp, stop, now: forceStop }) {
    const app = await openApp('state');
    const confirm = textFlag(flags, 'confirm');
    if (confirm !== undefined) {
      const { removed, failures } = await app.prune(confirm, stop, forceStop, args);
      if (json)
        io.json({
          removed,
          failures: [...failures].map(([stack, { code, message }]) => ({ stack, code, message })),
        });
      else for (const run of removed) io.data(formatRemoved(run));
      for (const [stack, fault] of failures) io.words(formatFault(io.inWords, fault, { stack }));
      if (removed.length + failures.size === 0) io.words('nothing to prune');
      const [first] = failures.values();
      return first ? exitOf(first) : EXIT.done;
    }
    const { gone: prunePlan, byRequest, lostHooks, orphans, never: blocker } = await app.prunable(args);
    if (json) {
      io.json({
        removable: prunePlan.removable.map((candidate) => candidate.stack),
        kept: prunePlan.kept.map((candidate) => candidate.stack),
        byRequest,
        guard: blocker?.message ?? prunePlan.guard,
        digest: prunePlan.digest,
        lostHooks: Object.fromEntries(lostHooks),
        orphans,
      });
      return EXIT.done;
    }
    for (const candidate of prunePlan.removable)
      io.data(
        [
          `- ${candidate.stack}: containers and networks; volumes are kept`,
          ...formatLost(io, lostHooks.get(candidate.stack)),
        ].join('\n'),
      );
    for (const candidate of prunePlan.kept) io.data(`  ${formatStays(candidate.stack, byRequest)}`);
    for (const orphan of orphans)
      io.data(
        `  volume ${orphan.volume} of ${orphan.stack} has been orphaned since ${new Date(orphan.sinceMs).toISOString()}`,
      );
    if (blocker) io.words(formatFault(io.inWords, blocker));
    else if (prunePlan.guard) io.words(`prune is blocked: ${prunePlan.guard}`);
    if (prunePlan.removable.length === 0) io.words('nothing to prune');
    else if (!blocker)
      io.words(`remove them with \`windlass prune ${[...args, '--confirm'].join(' ')} ${prunePlan.digest}\``);
    return EXIT.done;
  },
};

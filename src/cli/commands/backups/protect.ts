// `windlass protect`: proposes backups for the deployed stacks, and writes the settings for the user to commit.
import { isAbsolute, join, relative } from 'node:path';
import type { Checkout } from '../../../core/init/checkout.ts';
import { plural } from '../../../core/plural.ts';
import type { Command, CommandContext } from '../../command.ts';
import { requireConfirmation } from '../../confirm.ts';
import { EXIT } from '../../exit-codes.ts';
import { replaceFiles } from '../../replace-files.ts';
import { quotePath } from '../../views/init.ts';
import { NEXT_STEPS } from '../../views/next-steps.ts';
import { formatProposal } from '../../views/protect.ts';

/** Opens the whole repository that the current folder is in. `root` is the relative path to its top folder. */
export async function openRootCheckout(
  context: CommandContext,
): Promise<{ readonly root: string; readonly checkout: Checkout }> {
  if (!context.checkout) throw new Error('this command needs a way to open a checkout');
  const here = await context.checkout('.');
  const root = join('.', here.prefix.replace(/[^/]+/g, '..'));
  return { root, checkout: here.prefix === '' ? here : await context.checkout(root) };
}

export const protect: Command = {
  path: ['protect'],
  summary: 'find the data of all stacks and set up their backups',
  details:
    "Run it in a checkout on the controller's host. It edits the stacks' settings, fleet.yaml and windlass.yaml, and you commit. It never reduces existing backups. Exits with 1 if data stays uncovered or the store has no room.",
  usage: '[STACK…]',
  example: 'windlass protect',
  flags: {
    yes: { type: 'boolean', short: 'y', help: 'write the settings without asking' },
    'dry-run': { type: 'boolean', help: 'only show the proposal' },
  },
  arity: [0, Number.POSITIVE_INFINITY],
  async run(context) {
    const { io, json, flags, args: stacks, call } = context;
    const { root, checkout } = await openRootCheckout(context);
    const app = await context.openApp();
    const { result, details: edits } = await app.backups.protect({ checkout, stacks }, call);
    const writes = edits.length > 0 && flags['dry-run'] !== true;
    const proposal = `${formatProposal(result) || 'No stack has data.'}\n`;
    if (!json) io.print(proposal);
    else if (writes && !flags['yes']) io.log(proposal);
    if (writes) {
      await requireConfirmation(context, `Write ${plural(edits.length, 'file')}?`);
      await replaceFiles(root, edits);
      const tracked = edits.flatMap(({ path }) => (isAbsolute(path) ? [] : quotePath(relative('.', join(root, path)))));
      const hasController = (await app.system.controller()) !== null;
      const steps = [
        ...(tracked.length > 0 ? [`git add -f ${tracked.join(' ')}`, 'git commit -m "Protect the data"'] : []),
        ...(hasController
          ? [
              NEXT_STEPS.backUp,
              '# or, if `setup` did not start the controller: push, restart it, and run `windlass backup STACK`',
            ]
          : [
              `${checkout.originUrl === null ? '' : 'git push && '}windlass apply   # the schedules need a running controller`,
            ]),
      ];
      io.log([`Wrote ${plural(edits.length, 'file')}. Next:`, ...steps].join('\n  '));
    } else io.log(edits.length > 0 ? 'Nothing was written.' : 'Nothing to change.');
    if (json) io.json({ ...result, written: writes });
    const isUncovered = result.stacks.some(({ places }) => places.some(({ action }) => action === 'uncovered'));
    return isUncovered || result.skipped.length > 0 || result.store.verdict === 'too-small' ? EXIT.failed : EXIT.done;
  },
};

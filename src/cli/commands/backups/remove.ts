// `windlass backups prune|remove`: delete archives by retention rule or by ID.

import { oneLine } from '../../../core/escape-text.ts';
import { type Command, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { STORE_FLAG } from './backups.ts';

export const prune: Command = {
  path: ['backups', 'prune'],
  summary: 'remove archives that the retention rules do not keep',
  details: 'Applies the `keep` rules. Without --yes, it only shows what would be removed.',
  usage: '[STACK]',
  example: 'windlass backups prune shop --yes',
  arity: [0, 1],
  flags: { yes: { type: 'boolean', help: 'remove the archives instead of only listing them' }, store: STORE_FLAG },
  async run({ io, json, flags, args, openApp }) {
    const app = await openApp();
    const isConfirmed = flags['yes'] === true;
    const store = textFlag(flags, 'store');
    const { result: decisions, details } = await app.backups.prune({ store, stack: args[0], confirmed: isConfirmed });
    if (json) io.json(decisions);
    else
      for (const decision of decisions)
        io.print(
          `${decision.id.slice(0, 12)}  ${decision.stack}  ${decision.isKept ? 'kept' : isConfirmed ? 'removed' : 'would remove'}: ${decision.why.join(', ')}`,
        );
    const { unreadable } = details;
    for (const { id, why } of unreadable)
      io.log(
        `cannot prune: archive ${id.slice(0, 12)} is unreadable, so it stays with all that it may need: ${oneLine(why)}; preview its removal with \`windlass backups remove ${id.slice(0, 12)}${store === undefined ? '' : ` --store ${store}`}\``,
      );
    return unreadable.length === 0 ? EXIT.done : EXIT.failed;
  },
};

export const remove: Command = {
  path: ['backups', 'remove'],
  summary: 'remove archives by ID',
  details: 'Also removes group archives and unreadable archives. Without --yes, it only shows what would be lost.',
  usage: 'ID…',
  example: 'windlass backups remove 4be1c2d0c7f1 --yes',
  arity: [1, 100],
  flags: { yes: { type: 'boolean', help: 'remove the archives instead of only listing them' }, store: STORE_FLAG },
  async run({ io, json, flags, args, openApp, call }) {
    const app = await openApp();
    const confirmed = flags['yes'] === true;
    const removals: unknown[] = [];
    try {
      await app.backups.remove(
        { store: textFlag(flags, 'store'), ids: args, confirmed },
        {
          ...call,
          onItem(removal) {
            removals.push(removal);
            if (json) return;
            io.print(`${removal.id.slice(0, 12)}  ${confirmed ? 'removed' : 'would remove'}: ${oneLine(removal.what)}`);
            for (const warning of removal.warnings) io.print(`  ${oneLine(warning)}`);
          },
        },
      );
    } finally {
      // Report the completed removals even if a later one fails.
      if (json) io.json(removals);
    }
    return EXIT.done;
  },
};

// `windlass standby`: creates a repository through which requests can run while the git server is down.
import { resolve } from 'node:path';
import { quoteWord } from '../../../core/request/commands.ts';
import type { Command } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { formatDetailRow } from '../../views/approval.ts';

export const command: Command = {
  path: ['standby'],
  summary: 'create a repository for use while the git server is down',
  details:
    "Run it on the controller's host. Copies the last accepted commit, the signatures and the status document into a new bare repository. If only requests are pushed to it, the controller can return to the git server without a merge.",
  usage: 'FOLDER',
  example: 'windlass standby /srv/standby.git',
  arity: [1, 1],
  async run({ io, json, args, openApp, call }) {
    const result = await (await openApp('state')).trust.createStandby({ folder: resolve(args[0] ?? '') }, call);
    if (json) io.json(result);
    io.log(
      [
        `${result.folder} has the last accepted commit, ${result.commit.slice(0, 12)}`,
        formatDetailRow('next', `stop the controller, and run: windlass run --source ${quoteWord(result.folder)}`),
        formatDetailRow('then', 'signers add --push and --remote with the address of that folder to their commands'),
        formatDetailRow('back', 'once the git server answers, start the controller as usual'),
      ].join('\n'),
    );
    return EXIT.done;
  },
};

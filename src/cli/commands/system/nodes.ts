// `windlass nodes` and `windlass nodes accept`: show the nodes, and accept a different engine at a node's address.

import { oneLine } from '../../../core/escape-text.ts';
import type { Command } from '../../command.ts';
import { requireConfirmation } from '../../confirm.ts';
import { EXIT } from '../../exit-codes.ts';
import { formatAcceptance, formatNodes } from '../../views/nodes.ts';

export const list: Command = {
  path: ['nodes', 'list'],
  isDefault: true,
  summary: 'show the nodes and their engines',
  details: 'Contacts every node in use, and exits with 1 if one is not Ready. `windlass nodes` does the same.',
  usage: '',
  example: 'windlass nodes list -o json',
  arity: [0, 0],
  remote: true,
  async run({ io, json, openServices }) {
    const nodes = await (await openServices('state')).nodes.list();
    if (json) io.json(nodes);
    else {
      io.print(formatNodes(nodes, io.width));
      for (const { error, warning } of nodes) {
        if (error) io.log(oneLine(`error[${error.code}]: ${error.message}`));
        if (warning) io.log(`warning: ${warning}`);
      }
    }
    return nodes.every(({ state }) => state === 'Ready') ? EXIT.done : EXIT.failed;
  },
};

export const accept: Command = {
  path: ['nodes', 'accept'],
  summary: "accept a different engine at a node's address",
  details:
    "Records the engine that now answers at the node's address, which ends the stall of its stacks. No data is copied, so a stack whose volumes the engine lacks is held until you restore it or accept the loss. Also confirms that two nodes with the same engine ID are different machines.",
  usage: 'NODE',
  example: 'windlass nodes accept attic',
  flags: { yes: { type: 'boolean', short: 'y', help: 'skip the confirmation prompt' } },
  arity: [1, 1],
  async run(context) {
    const { io, json, args, openApp, call } = context;
    const node = args[0] ?? '';
    const result = await (await openApp('state')).nodes.accept(
      { node },
      {
        ...call,
        onPreview: (preview) => io.log(formatAcceptance(preview)),
        confirm: () => requireConfirmation(context, 'Accept this engine?'),
      },
    );
    if (json) io.json(result);
    io.log(result.changed ? `accepted the engine of node ${node}` : `the engine of node ${node} is already accepted`);
    return EXIT.done;
  },
};

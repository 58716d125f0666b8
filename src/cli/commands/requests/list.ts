// `windlass requests`: shows the state and signatures of requests, or the receipt of an executed one.

import { UsageError } from '../../../core/usage-error.ts';
import type { Command } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { PUBLISHED_FLAG } from '../../published.ts';
import { formatRequest, formatRequestTable } from '../../views/request.ts';
import { showPublishedRequests } from './list-published.ts';

export const command: Command = {
  path: ['requests'],
  summary: 'list requests or show the state of one',
  details:
    'With an ID, shows who has signed and why the request is pending. In a clone on another machine, reads the status document that the controller publishes.',
  usage: '[ID]',
  example: 'windlass requests purge-shop-20261201-4f2a',
  arity: [0, 1],
  remote: true,
  localFlags: ['published'],
  flags: {
    receipt: {
      type: 'boolean',
      help: "print an executed request's audit record as JSON: request, statements, policy, tip and outcome",
    },
    published: PUBLISHED_FLAG,
  },
  async run(context) {
    const { io, json, flags, args, openServices } = context;
    const [id] = args;
    if (flags['receipt'] === true && id === undefined) throw new UsageError('--receipt requires a request ID');
    const exitCode = context.isRemote ? null : await showPublishedRequests(context, id);
    if (exitCode !== null) return exitCode;
    if (flags['receipt'] === true && id !== undefined) {
      io.json(await (await openServices('state')).requests.receipt({ id }));
      return EXIT.done;
    }
    const app = await openServices();
    const requests = await app.requests.list({ id });
    if (id !== undefined && requests.length === 0) {
      io.log(`request ${id} not found`);
      return EXIT.usage;
    }
    const denied = requests.length === 0 ? null : await app.trust.checkTip();
    if (denied) io.log(`${io.stderrPainter.paint('red', denied.why)}\n  help     ${denied.help}`);
    if (json) io.json(id === undefined ? requests : requests[0]);
    else if (requests.length === 0) io.log('no requests found');
    else if (id === undefined) io.print(formatRequestTable(requests, io.width));
    else for (const view of requests) io.print(formatRequest(io, view));
    return EXIT.done;
  },
};

// `windlass sessions` and `windlass sessions revoke`: show who is signed in to the dashboard, and sign them out.

import { plural } from '../../../core/plural.ts';
import { UsageError } from '../../../core/usage-error.ts';
import type { Command } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';

const formatMinute = (ms: number): string => `${new Date(ms).toISOString().slice(0, 16)}Z`;

export const list: Command = {
  path: ['sessions', 'list'],
  isDefault: true,
  summary: 'list the sessions of the dashboard',
  details: 'A listed session works only while the settings give it a role. `windlass sessions` does the same.',
  usage: '',
  example: 'windlass sessions list -o json',
  arity: [0, 0],
  async run({ io, json, openApp }) {
    const sessions = await (await openApp('state')).system.sessions();
    if (json) io.json(sessions);
    else if (sessions.length === 0) io.log('nobody is signed in');
    else {
      const rows = sessions.map(({ name, kind, sinceMs, untilMs }) => [
        name,
        kind,
        formatMinute(sinceMs),
        formatMinute(untilMs),
      ]);
      io.table(['NAME', 'KIND', 'SINCE', 'UNTIL'], rows);
    }
    return EXIT.done;
  },
};

export const revoke: Command = {
  path: ['sessions', 'revoke'],
  summary: 'sign a person or a token out of the dashboard',
  details:
    'Ends their sessions in all browsers at once. They can sign in again while they have a role or a valid token.',
  usage: '[NAME]',
  example: 'windlass sessions revoke anna@example.org',
  arity: [0, 1],
  flags: { all: { type: 'boolean', help: 'end all sessions' } },
  async run({ io, json, flags, args: [name], openApp }) {
    if ((name === undefined) !== (flags['all'] === true))
      throw new UsageError('give either a name from `windlass sessions`, or --all');
    const result = await (await openApp('state')).system.revokeSessions({ name });
    if (json) io.json(result);
    io.log(`revoked ${plural(result.revoked, 'session')}`);
    return EXIT.done;
  },
};

// Dumps and replays a database on Swarm whose data is in a host folder.
import { it } from 'vitest';
import { expectDumpAndReplay } from './database-swarm.ts';

it('dumps a task on /srv/db without replacing it, and restores its rows, settings and files', async () => {
  await expectDumpAndReplay('/srv/db');
});

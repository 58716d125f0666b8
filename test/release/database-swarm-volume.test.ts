// Dumps and replays a database on Swarm whose data is in a volume.
import { it } from 'vitest';
import { expectDumpAndReplay } from './database-swarm.ts';

it('dumps a task on data without replacing it, and restores its rows, settings and files', async () => {
  await expectDumpAndReplay('data');
});

// The clones and moves of integration/lasting-troubles/table.ts.
import { afterAll, beforeAll, describe, it } from 'vitest';
import { type HostSet, startHosts } from '../hosts/host-set.ts';
import { BUSYBOX } from '../integration/lasting-troubles/application.ts';
import { CLONE, createMove } from '../integration/lasting-troubles/operations.ts';
import { runRow } from '../integration/lasting-troubles/run-row.ts';
import { listRows } from '../integration/lasting-troubles/table.ts';

it.for(listRows('clone'))('a clone with %s', (row) => runRow(CLONE, row));

describe('to another node', () => {
  let set: HostSet<'cellar'>;
  beforeAll(async () => {
    set = await startHosts(['cellar'], { images: [BUSYBOX] });
  });
  afterAll(() => set?.stop());

  it.for(listRows('move'))('a move with %s', (row) => runRow(createMove(set.hosts.cellar), row));
});

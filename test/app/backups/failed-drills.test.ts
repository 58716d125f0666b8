// Tests that an archive keeps its failed drill wherever it can be chosen, until it passes one.
import { expect, it, vi } from 'vitest';
import { describeArchive } from '../../../dashboard/src/pages/backups/describe.ts';
import { App } from '../../../src/app/app.ts';
import { describeFailedDrills, type ReadableArchive } from '../../../src/app/clone/known-archives.ts';
import { formatArchiveChoice } from '../../../src/cli/views/request-facts.ts';
import { Fault } from '../../../src/core/fault.ts';
import type { Request } from '../../../src/core/spec/kinds/request.ts';
import { markFailedDrill } from '../../../src/state/failed-drills.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { deployShop, FILES, JOB, run } from '../../operations/restore/drill-fixture.ts';

const FAILING = { ...FILES, 'apps/api/look.job.yaml': JOB.replace('echo hi', '"echo no; exit 3"') };

it.each(['this', 'an earlier'])('shows the failure that %s release has recorded, after a later drill', async (age) => {
  const { world, archiveIds } = await deployShop(FAILING);
  const { sim } = world;
  const id = archiveIds['api']!;
  await expect(run(world)).rejects.toMatchObject({ code: 'HOOK_FAILED' });
  if (age !== 'this') sim.deps.state.archive.failedDrills.delete(id);
  const list = () => sim.run(new App(sim.deps).backups.list({ stack: 'api' }));
  expect((await list())[0]?.failedDrill?.code).toBe('HOOK_FAILED');

  sim.source.push(FILES);
  await sim.apply();
  const secrets = { secret: world.secrets.get('stack/api secret')! };
  await world.archive('api', { volumes: { data: 'newer' }, secrets });
  await run(world);
  const archives = await list();
  const failed = archives.find((archive) => archive.id === id)!;
  expect(archives.filter(({ failedDrill }) => failedDrill)).toEqual([failed]);
  expect(describeArchive(failed).tone).toBe('bad');
  expect(formatArchiveChoice(failed as ReadableArchive, sim.clock.nowMs())).toContain('FAILED');
  expect((await windlass(sim, ['backups', 'list', 'api'])).out).toMatch(new RegExp(`${id.slice(0, 12)}.*FAILED`));
  expect((await windlass(sim, ['backups', 'show', id])).out).toContain('failed its last drill');

  const members = [{ stack: 'api', archive: id }];
  const group = { ...failed, kind: 'group', id: 'g', group: 'all', madeAtMs: 0, members } as const;
  expect(markFailedDrill(sim.deps.state, group).failedDrill).toEqual(failed.failedDrill);
  const recover = { kind: 'Recover', stacks: ['api'], archive: 'g' } as Request;
  expect(describeFailedDrills(recover, [...archives, group])).toHaveLength(1);
  expect(describeFailedDrills({ kind: 'Clone', stack: 'api' } as Request, archives)).toEqual([]);
});

it('forgets the failure once the archive has passed a drill', async () => {
  const { world } = await deployShop();
  const { sim } = world;
  const readFailure = async () => (await sim.run(new App(sim.deps).backups.list({ stack: 'api' })))[0]?.failedDrill;
  const spy = vi.spyOn(sim.deps.archives!, 'check').mockImplementation(() => {
    throw new Fault('ARCHIVE_FAILED', 'gone');
  });
  await expect(run(world)).rejects.toThrow();
  spy.mockRestore();
  expect((await readFailure())?.code).toBe('ARCHIVE_FAILED');
  await run(world);
  expect(await readFailure()).toBeUndefined();
});

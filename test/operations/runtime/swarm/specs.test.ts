// What a Swarm service gets from its image and its manager, and what is left to a scheduler.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { getPlatforms, toSwarmPlatforms } from '../../../../src/core/swarm/platforms.ts';
import { CRASHING, SwarmFixture, WEB } from '../swarm-fixture.ts';

let shop: SwarmFixture;
beforeEach(() => {
  shop = new SwarmFixture();
});
afterEach(() => shop.dispose());

async function deploy(services: object, rest: object = {}): Promise<void> {
  shop.declare(services, '', rest);
  expect(await shop.apply()).toBeUndefined();
  expect(await shop.listChanges()).toEqual([]);
}

describe('platforms', () => {
  const web = { image: 'registry.test/app:1' };
  const AMD = [{ Architecture: 'amd64', OS: 'linux' }];
  const readPlatforms = () => getPlatforms(shop.swarm.service('shop_web').Spec);
  beforeEach(() => shop.world.publish(web.image));

  it('follow the image through an update, a heal and a new tag', async () => {
    await deploy({ web });
    expect(readPlatforms()).toEqual(AMD);
    shop.swarm.removeService('shop_web');
    await deploy({ web });
    shop.swarm.imagePlatforms = [{ Architecture: 'arm64', OS: 'linux' }];
    await deploy({ web: { ...web, user: '1' } });
    expect(readPlatforms()).toEqual(AMD);
    shop.world.publish('registry.test/app:2');
    await deploy({ web: { image: 'registry.test/app:2' } });
    expect(readPlatforms()).toEqual(shop.swarm.imagePlatforms);
    await deploy({ web: WEB });
    expect(readPlatforms()).toEqual([]);
  });

  it('reach an older service only when its tasks are replaced anyway', async () => {
    await deploy({ web });
    shop.edit('web', {}, { Placement: {} });
    expect(await shop.listChanges()).toEqual([]);
    await deploy({ web: { ...web, scale: 2 } });
    expect(readPlatforms()).toEqual([]);
    await deploy({ web: { ...web, user: '1' } });
    expect(readPlatforms()).toEqual(AMD);
  });

  it('omit attestations, duplicates and the architecture of 32-bit ARM', () => {
    const listed = ['amd64', 'amd64', 'unknown', 'arm', 'arm'].map((architecture) => ({ architecture, os: 'linux' }));
    expect(toSwarmPlatforms(listed)).toEqual([...AMD, { OS: 'linux' }]);
  });
});

describe('an older API', () => {
  it('gets no setting that it lacks, until the manager is upgraded', async () => {
    shop.swarm.apiVersion = '1.43';
    await deploy({ web: { ...WEB, oom_score_adj: 5, healthcheck: { test: 'true', start_interval: '1s' } } });
    expect(JSON.stringify(shop.readContainer('web'))).not.toMatch(/OomScoreAdj|StartInterval/);
    expect((await shop.evaluate()).diff.warnings).toHaveLength(2);
    shop.swarm.apiVersion = '1.46';
    expect(await shop.apply()).toBeUndefined();
    expect(shop.readContainer('web')).toMatchObject({ OomScoreAdj: 5, Healthcheck: { StartInterval: 1e9 } });
  });

  it('does not get the whole volume in place of a subpath', async () => {
    shop.swarm.apiVersion = '1.44';
    const volumes = [{ type: 'volume', source: 'data', target: '/d', volume: { subpath: 'web' } }];
    shop.declare({ web: { ...WEB, volumes } }, '', { volumes: { data: {} } });
    expect([(await shop.apply())?.code, shop.listCalls()]).toEqual(['ENGINE_TOO_OLD', []]);
  });
});

describe('a job that a scheduler scaled up from zero', () => {
  const job = (condition: string, replicas = 0, base: object = WEB) => ({
    job: { ...base, deploy: { replicas, restart_policy: { condition } } },
  });
  async function run(): Promise<void> {
    shop.swarm.scale('shop_job', 1);
    await shop.wait(2_000);
  }

  it.each(['none', 'on-failure'])('keeps running through a deploy, with the condition %s', async (condition) => {
    await deploy(job(condition));
    await run();
    await deploy({ ...job(condition), web: WEB });
    expect([shop.listCalls(), shop.listTaskIds('job').length]).toEqual([['create shop_web'], 1]);
  });

  it('has a manual edit repaired only after its run', async () => {
    await deploy(job('none'));
    shop.edit('job', { User: '1' });
    await run();
    expect(await shop.listChanges()).toEqual([]);
    shop.swarm.crashTask(shop.swarm.liveTasks('shop_job')[0]!, 0);
    await shop.wait(1_000);
    expect(await shop.listChanges()).toEqual(['update job service-edited']);
  });

  it('is reported, but not run again, after a failure', async () => {
    await deploy(job('none', 0, CRASHING));
    await run();
    expect(await shop.evaluate()).toMatchObject({
      diff: { changes: [], warnings: [expect.stringContaining('exit (3)')] },
      health: { state: 'healthy' },
    });
  });

  it('is neither a server, nor a service that git scales to zero', async () => {
    await deploy(job('any'));
    await run();
    expect(await shop.listChanges()).toEqual(['update job scaled-down']);
    await deploy(job('none', 1));
    await deploy(job('none'));
    expect(shop.listTaskIds('job')).toEqual([]);
  });
});

// What a CI job learns from `wait` and `reconcile --wait`, with a controller on the simulator.
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { OPERATOR_TOKEN, startTestServer, type TestServer } from '../../server/test-server.ts';
import { behaviours } from '../../sim/docker/behaviour.ts';
import { computeSimImageId } from '../../sim/docker/world.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { windlass } from '../fake-terminal.ts';

const HEADER = 'apiVersion: windlass/v1\nkind: Stack\n';
const APP = 'registry.test/app';
const MOVING = `${APP}:main`;
const release = (stack: string, tag: string) => ({
  [`${stack}/compose.yaml`]: `services: { web: { image: "${APP}:${tag}", restart: always } }\n`,
});

let sim: SimEnvironment;
let server: TestServer;
const run = (line: string) => windlass(sim, line.split(' '));
const runRemotely = (line: string) =>
  sim.run(
    windlass(null, line.split(' '), { env: { WINDLASS_SERVER: server.url, WINDLASS_API_TOKEN: OPERATOR_TOKEN } }),
  );
const countFailures = (): number => sim.deps.store.runs({ stack: 'staging', outcome: 'failed', limit: 100 }).length;
const readImage = () => sim.world.containersOf('staging')[0]?.spec.imageId;
const breakImage = (image: string, version: string) =>
  sim.world.engine.addImage(
    { id: computeSimImageId(image, version), digests: [], labels: {}, behaviour: behaviours.crashLoop },
    null,
  );

beforeEach(async () => {
  sim = new SimEnvironment();
  for (const tag of ['main', '2', '3', 'bad']) sim.world.publish(`${APP}:${tag}`, '1');
  breakImage(`${APP}:bad`, '1');
  sim.source.push({
    ...release('staging', 'main'),
    ...release('production', 'main'),
    'production/stack.yaml': `${HEADER}dependsOn: [staging]\n`,
  });
  await run('apply --yes');
  server = await startTestServer(sim);
  await server.startController();
});
afterEach(async () => {
  await server.close();
  sim.dispose();
});

it('waits for several stacks, prints their steps, and still knows a success after the next release', async () => {
  const commit = sim.source.push({ ...release('staging', '2'), ...release('production', '3') });
  await run('reconcile staging');
  const { code, out, err } = await run(`wait staging production --revision ${commit} --fail-fast`);
  expect(code).toBe(0);
  expect(out).toBe('staging: Ready Succeeded\nproduction: Ready Succeeded\n');
  expect(err).toContain(`production: pulling ${APP}:3`);
  expect((await run('wait staging production')).err).toBe('');

  sim.source.push(release('staging', 'bad'));
  expect((await run('reconcile staging --wait --fail-fast')).code).toBe(1);
  expect((await run(`wait staging --revision ${commit} --fail-fast`)).code).toBe(0);
});

it('ends at the first failure, also for a stack that waits for the failed one and after an unrelated commit', async () => {
  const commit = sim.source.push({ ...release('staging', 'bad'), ...release('production', 'bad') });
  sim.source.push({ 'README.md': 'later' });
  await run('reconcile production');
  const failed = await run(`wait production --revision ${commit.slice(0, 7)} --fail-fast`);
  expect(failed.code).toBe(1);
  expect(failed.err).toContain('it waits for staging, which failed');
  expect(countFailures()).toBe(1);
  const remote = await runRemotely(`wait staging production --revision ${commit} --fail-fast -o json`);
  expect(remote.code).toBe(1);
  expect(JSON.parse(remote.out)).toMatchObject([
    { outcome: 'failed', condition: { reason: 'CrashLoop' } },
    { outcome: 'failed' },
  ]);

  sim.source.push({ ...release('staging', '2'), ...release('production', '2') });
  expect((await run('reconcile staging production --wait --fail-fast')).code).toBe(0);
  expect((await run(`wait staging --revision ${commit} --fail-fast`)).err).toContain('superseded');
});

it('reconciles a stack through the server that the controller has not fetched yet', async () => {
  const fetched = vi.spyOn(sim.source, 'tip').mockResolvedValue(sim.source.head);
  const commit = sim.source.push(release('preview', '2'));
  vi.spyOn(sim.source, 'fetch').mockImplementation(async () => {
    fetched.mockResolvedValue(commit);
    return commit;
  });
  expect((await runRemotely('reconcile preview --wait')).out).toBe('preview: Ready\n');
  expect((await runRemotely('reconcile absent')).code).toBe(3);
});

it('does not answer a new reconcile with the failure of the one before', async () => {
  const pull = vi.spyOn(sim.deps.engine, 'pull').mockRejectedValue(new Fault('IMAGE_PULL_FAILED', '503'));
  sim.source.push(release('staging', '2'));
  const failed = await run('reconcile staging --wait --fail-fast -o json');
  expect(JSON.parse(failed.out).failures).toEqual([{ stack: 'staging', cause: '503' }]);
  pull.mockRestore();
  expect((await run('reconcile staging --wait --fail-fast')).code).toBe(0);
});

it('fails for a commit that the controller refuses, but not for one that it has accepted', async () => {
  const accepted = sim.source.head;
  const commit = sim.source.push(release('staging', '2'), []);
  await run('reconcile staging');
  const { out } = await run(`wait staging production --revision ${commit} --fail-fast -o json`);
  expect(JSON.parse(out)).toMatchObject([{ outcome: 'failed' }, { outcome: 'failed' }]);
  expect((await run(`wait staging --revision ${accepted} --fail-fast`)).code).toBe(0);
});

it('deploys a moved tag on request, in the named stack only, and also during the deploy of another', async () => {
  sim.world.publish(MOVING, '2');
  expect((await run('reconcile staging --check-images')).code).toBe(0);
  sim.world.publish(MOVING, '3');
  expect((await run('reconcile staging --check-images --wait')).code).toBe(0);
  expect(readImage()).toBe(computeSimImageId(MOVING, '3'));
  expect(sim.world.containersOf('production')[0]?.spec.imageId).toBe(computeSimImageId(MOVING, '1'));
});

it('fails if the new image is rolled back or the registry is down, although the stack is Ready', async () => {
  sim.source.push({ 'staging/stack.yaml': `${HEADER}onFailure: rollback\n` });
  await run('reconcile staging --wait');
  sim.world.publish(MOVING, '2');
  breakImage(MOVING, '2');
  expect((await runRemotely('reconcile staging --check-images --wait')).code).toBe(1);
  expect((await run('wait staging')).code).toBe(0);
  expect(readImage()).toBe(computeSimImageId(MOVING, '1'));
  expect((await run('reconcile staging --check-images')).err).toContain('[IMAGE_ROLLED_BACK]');
  vi.spyOn(sim.deps.engine, 'readRegistryDigest').mockRejectedValue(new Fault('IMAGE_PULL_FAILED', '503'));
  expect((await runRemotely('reconcile staging --check-images --wait')).err).toContain('[IMAGE_PULL_FAILED]');
});

it('refuses --fail-fast where it has no meaning', async () => {
  for (const line of ['wait staging --for Stalled --fail-fast', 'reconcile staging --fail-fast'])
    expect((await run(line)).code).toBe(3);
});

it('says each thing once, however often the deploy is retried', async () => {
  sim.source.push(release('staging', 'bad'));
  await run('reconcile staging');
  const lines = (await run('wait staging --revision head --timeout 45s')).err.split('\n').filter(Boolean);
  expect(countFailures()).toBeGreaterThan(1);
  expect(lines).toEqual([...new Set(lines)]);
});

describe('without --revision', () => {
  it('waits for the commit that was just pushed', async () => {
    sim.source.push(release('staging', 'bad'));
    const early = await run('wait staging --timeout 0');
    expect(early.code).toBe(1);
    expect(early.err).toContain('staging is not Ready at the awaited version');
    await run('reconcile staging');
    expect((await run('wait staging --fail-fast')).code).toBe(1);
  });

  it.each(['Ready', 'Healthy'])('is %s at once after a commit that leaves the stack alone', async (type) => {
    sim.source.push({ 'README.md': 'later', ...release('production', '2') });
    expect((await run(`wait staging --for ${type} --timeout 0`)).code).toBe(0);
    expect((await run(`wait production --for ${type} --timeout 0`)).code).toBe(1);
  });

  it('does not take the health of the release before for that of a commit which is not deployed', async () => {
    const waitForHealth = async () => (await run('wait staging --for Healthy --timeout 0')).code;
    sim.source.push({ 'staging/compose.yaml': 'services: [' });
    await run('reconcile staging --wait --fail-fast');
    expect(await waitForHealth()).toBe(1);
    sim.source.push(release('staging', '2'));
    await run('reconcile staging --wait');
    expect(await waitForHealth()).toBe(0);
    await run('rollback staging --yes');
    expect(await waitForHealth()).toBe(0);
  });

  it('accepts a later commit than the one that it has fetched', async () => {
    const fetched = sim.source.push(release('staging', 'bad'));
    sim.source.push(release('staging', '2'));
    await run('reconcile staging --wait');
    vi.spyOn(sim.source, 'fetch').mockResolvedValueOnce(fetched);
    expect((await run('wait staging --fail-fast')).code).toBe(0);
  });

  it.each([
    ['refuses', () => Promise.reject(new Fault('GIT_UNREACHABLE', 'no route'))],
    ['hangs', () => new Promise<string>(() => {})],
  ])('uses the last fetched commit if git %s, and says so', async (_trouble, fetch) => {
    vi.spyOn(sim.source, 'fetch').mockImplementationOnce(fetch);
    const { code, err } = await run('wait staging');
    expect(code).toBe(0);
    expect(err).toContain(`using the last fetched commit ${sim.source.head.slice(0, 7)}`);
  });

  it('waits for the last fetched commit through the server, and says so', async () => {
    const commit = sim.source.push(release('staging', '2'));
    vi.spyOn(sim.source, 'tip').mockResolvedValue(commit);
    vi.spyOn(sim.source, 'fetch').mockRejectedValue(new Fault('GIT_UNREACHABLE', 'no route'));
    const { code, err } = await runRemotely('wait staging --timeout 0');
    expect(code).toBe(1);
    expect(err).toContain(`using the last fetched commit ${commit.slice(0, 7)}`);
    expect(err).not.toContain('cannot fetch');
  });
});

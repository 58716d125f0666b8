// Tests on the simulator how long a rehearsal waits, and how it judges an update that needs another host.
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { stringify } from 'yaml';
import { Fault } from '../../../src/core/fault.ts';
import { findComplaint } from '../../../src/core/status/missed-hosts.ts';
import { createBackupAction } from '../../../src/operations/backup/backup.ts';
import { createSubject } from '../../../src/operations/rehearse/plan-update.ts';
import { rehearse } from '../../../src/operations/rehearse/rehearse.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';
import { everyNth, sweep } from '../../sweep.ts';

const image = 'windlass-test/busybox:1';
const SETTLE_MS = 10_000;
const answer = (status) => ({ 80: () => ({ status, location: null, html: '' }) });
const run = (script) => ({ command: ['sh', '-c', script] });

/** Archives version 1 and deploys version 2, so that a rehearsal has to catch up. */
async function deployShop(common = {}, others = {}) {
  const world = new RestoreWorld();
  onTestFinished(() => world.dispose());
  const { sim, ctx } = world;
  const declare = (services, networks = {}) => stringify({ services, networks, volumes: { data: {} } });
  const push = (version, change = {}) => {
    const app = { image, working_dir: `/${version}`, volumes: ['data:/data'], ...common, ...change };
    const networks = app.networks && { shared: { name: 'stats_default', external: true } };
    return sim.source.push({ 'shop/compose.yaml': declare({ app, ...others }, networks) });
  };
  const backUp = (stack) => sim.run(createBackupAction(ctx)(stack, never));
  sim.source.push({ 'stats/compose.yaml': declare({ stats: { image, volumes: ['data:/data'] } }) });
  push(1);
  await sim.apply();
  world.data.set('shop_data', 'rows');
  await backUp('shop');
  push(2);
  await sim.apply();
  sim.deps.settings.settleMs = SETTLE_MS;
  const tryUpdate = (change = {}, { version = 3, note = (_line) => {} } = {}) => {
    const subject = createSubject(ctx, 'shop', push(version, change));
    return sim.run(rehearse(ctx, subject, { signal: never, trigger: 'test', turn: 'wait', note }));
  };
  return { sim, ctx, backUp, tryUpdate };
}

describe('the stages before the update', () => {
  it('wait out the settle time only if nothing shows that they are ready', async () => {
    const { sim, tryUpdate } = await deployShop();
    expect((await tryUpdate()).durationMs).toBeGreaterThanOrEqual(3 * SETTLE_MS);
    sim.world.serve = () => answer(200);
    const result = await tryUpdate();
    expect(result.outcome).toBe('passed');
    expect(result.updateMs).toBeGreaterThanOrEqual(SETTLE_MS);
    expect(result.durationMs).toBeLessThan(1.5 * SETTLE_MS);
  });

  it('do not wait for the interval of a healthcheck', async () => {
    const { sim, tryUpdate } = await deployShop({ healthcheck: { test: ['CMD', 'true'] } });
    sim.world.engine.behaviours.set('shop-drill/app', { kind: 'serve', readyMs: 30_000 });
    const { outcome, durationMs, updateMs } = await tryUpdate();
    expect(outcome).toBe('passed');
    expect(updateMs).toBeGreaterThanOrEqual(30_000 + SETTLE_MS);
    expect(durationMs - updateMs).toBeLessThan(SETTLE_MS / 2);
  });

  it("run an image's healthcheck early, also after an update that leaves its service alone", async () => {
    // Without a `test`, the check is the image's.
    const { sim, tryUpdate } = await deployShop({}, { side: { image, healthcheck: { interval: '5m' } } });
    sim.world.serve = () => answer(200);
    sim.world.engine.behaviours.set('shop-drill/side', { kind: 'serve', readyMs: 300_000 });
    const container = { healthcheck: { test: ['CMD', 'true'] } };
    vi.spyOn(sim.deps.engine, 'readSettings').mockResolvedValue({ container, image: container });
    const { outcome, durationMs, updateMs, evidence } = await tryUpdate();
    expect(outcome).toBe('passed');
    expect(updateMs).toBeGreaterThanOrEqual(SETTLE_MS);
    expect(durationMs).toBeLessThan(2 * SETTLE_MS);
    expect(evidence.healthchecks).toEqual(['side']);

    const breakCheck = (line) => {
      if (line.includes('checking the old version')) container.healthcheck.test = ['CMD', 'false'];
    };
    expect((await tryUpdate({}, { version: 4, note: breakCheck })).updateMs).toBeGreaterThan(250_000);
  });

  it('wait for the rare healthcheck of a recreated container, say so, and hold a crash before it', async () => {
    const { sim, tryUpdate } = await deployShop({ healthcheck: { interval: '5m' } });
    sim.world.serve = () => answer(200);
    sim.world.engine.behaviours.set('shop-drill/app', { kind: 'serve', readyMs: 300_000 });
    const container = { healthcheck: { test: ['CMD', 'true'] } };
    const others = { healthcheck: { interval: 300e9 } };
    vi.spyOn(sim.deps.engine, 'readSettings').mockResolvedValue({ container, image: container, others });
    const note = vi.fn();
    const { outcome, durationMs, updateMs } = await tryUpdate({}, { note });
    expect(outcome).toBe('passed');
    expect(updateMs).toBeGreaterThanOrEqual(300_000);
    expect(durationMs - updateMs).toBeLessThan(SETTLE_MS);
    expect(note).toHaveBeenCalledWith(expect.stringMatching(/^on the copy: waiting .* app, whose interval is 5m/));

    const crashLate = (line) => {
      if (line.startsWith('updating shop-drill to') && !line.includes('deployed'))
        void sim.clock.sleep(120_000).then(() => sim.world.crash('shop-drill-app-1'));
    };
    expect(await tryUpdate({}, { version: 4, note: crashLate })).toMatchObject({
      outcome: 'failed',
      code: 'SERVICE_CRASHED',
    });
  });

  it('blame a crash after 8 s on the update, unless the version before it never answered and does the same', async () => {
    const { sim, tryUpdate, backUp } = await deployShop();
    sim.world.serve = () => answer(200);
    const note = vi.fn();
    expect(await tryUpdate(run('sleep 8; exit 1'), { note })).toMatchObject({
      outcome: 'failed',
      code: 'SERVICE_CRASHED',
    });
    // The second copy shows only that the old version stays up.
    expect(note.mock.calls.filter(([line]) => line.includes('restoring shop as'))).toHaveLength(2);
    expect(note.mock.calls.filter(([line]) => line.includes('checking the old version'))).toHaveLength(1);
    sim.world.serve = () => ({ 22: () => 'other' });
    sim.world.engine.behaviours.set('shop-drill/app', { kind: 'exit', code: 1, afterMs: 8_000 });
    expect(await tryUpdate()).toMatchObject({ outcome: 'inconclusive', code: 'SERVICE_CRASHED' });
    await backUp('shop');
    expect(await tryUpdate({}, { version: 2 })).toMatchObject({ outcome: 'inconclusive', code: 'SERVICE_CRASHED' });
  });

  it.each(sweep(['Temporary failure in name resolution', ''], everyNth(2)))(
    'excuse a crash only if the version before it answers and then crashes in the same way, with the log %j',
    async (text) => {
      const { sim, tryUpdate } = await deployShop();
      sim.world.serve = () => answer(200);
      vi.spyOn(sim.deps.engine, 'logs').mockImplementation(async function* () {
        if (text) yield { stream: 'stderr', text };
      });
      expect((await tryUpdate(run('sleep 8; exit 1'))).outcome).toBe('failed');
      sim.world.engine.behaviours.set('shop-drill/app', { kind: 'exit', code: 1, afterMs: 8_000 });
      expect(await tryUpdate()).toMatchObject({ outcome: 'inconclusive', code: 'SERVICE_CRASHED' });
    },
  );

  it.each(
    sweep(
      [
        ['inconclusive', 'in the same way', 1],
        ['failed', 'with another exit code', 2],
      ],
      everyNth(2),
    ),
  )('are %s if the old version crashes %s', async (outcome, _how, exitCode) => {
    const { sim, tryUpdate } = await deployShop(run('sleep 8; exit 1'));
    sim.world.serve = () => answer(200);
    expect((await tryUpdate(run(`sleep 8; exit ${exitCode}`))).outcome).toBe(outcome);
  });

  it('are not repeated for a broken page, and the rehearsal says what it waits for', async () => {
    const { sim, tryUpdate } = await deployShop();
    const note = vi.fn();
    sim.world.serve = ({ spec }) => answer(JSON.stringify(spec).includes('BROKEN') ? 500 : 200);
    expect((await tryUpdate({ environment: { BROKEN: '1' } }, { note })).outcome).toBe('failed');
    const waits = note.mock.calls.flat().filter((line) => line.startsWith('waiting up to'));
    expect(waits).toEqual([expect.stringContaining('1m for app to answer; app:80 answered 500')]);
  });

  it('do not let the errors of a version that is still loading excuse the update', async () => {
    const { sim, tryUpdate } = await deployShop();
    sim.world.serve = ({ spec, startedAtMs }) =>
      answer(JSON.stringify(spec).includes('BROKEN') || sim.clock.nowMs() - startedAtMs < 15_000 ? 500 : 200);
    expect(await tryUpdate({ environment: { BROKEN: '1' } })).toMatchObject({ outcome: 'failed', step: 'ask' });
  });
});

describe('the work of a rehearsal', () => {
  async function watchRehearsal() {
    const { sim, tryUpdate } = await deployShop();
    sim.world.serve = () => answer(200);
    const { engine, relay } = sim.deps;
    const calls = {
      observe: vi.spyOn(engine, 'observe'),
      resolve: vi.spyOn(engine, 'resolve'),
      openRelay: vi.spyOn(relay, 'open'),
    };
    expect((await tryUpdate()).outcome).toBe('passed');
    return calls;
  }

  it('lists the whole engine only for its decisions, and not to find a container', async () => {
    const { observe } = await watchRehearsal();
    expect(observe.mock.calls.length).toBeLessThanOrEqual(27);
  });

  it('runs Compose once for each model', async () => {
    const { resolve } = await watchRehearsal();
    const outputs = await Promise.all(resolve.mock.results.map(({ value }) => value));
    const models = outputs.map((text) => text.replaceAll(/wl-scratch-\w+/g, ''));
    expect(new Set(models).size).toBe(models.length);
  });

  it('starts a relay only to ask the old and the new version', async () => {
    const { openRelay } = await watchRehearsal();
    expect(openRelay).toHaveBeenCalledTimes(2);
  });
});

describe('an update that needs another host', () => {
  const needing = (url) => ({ networks: ['shared'], environment: { UPSTREAM: url } });

  it('meets a copy of the stack that it newly names, and is judged with it', async () => {
    const { sim, tryUpdate, backUp } = await deployShop();
    await backUp('stats');
    const networks = [];
    const note = (line) =>
      line.includes('test hooks') &&
      networks.push(
        ...sim.world.container('shop-drill-app-1').networks.map(({ id }) => sim.world.engine.networks.get(id).name),
      );
    expect((await tryUpdate(needing('http://stats/'), { note })).outcome).toBe('passed');
    expect(networks).toEqual(['stats-drill_default']);
    const wrongPort = { ...needing('http://stats:81/'), ...run('echo cannot connect to stats; exit 1') };
    expect((await tryUpdate(wrongPort)).outcome).toBe('failed');
  });

  it('is inconclusive only if it fails on a host that exists', { tags: 'release-only' }, async () => {
    const { sim, ctx, tryUpdate } = await deployShop();
    sim.deps.settings.settleMs = 0;
    const lookup = vi.fn(async (name) => (name === 'api.example.org' ? ['192.0.2.1'] : []));
    ctx.deps.net = { ...ctx.deps.net, lookup };
    for (const [url, output, outcome, change] of [
      ['http://stats/', 'cannot reach stats', 'inconclusive'],
      ['http://stats/', 'relation "stats" does not exist', 'failed'],
      ['http://nas.test/', 'cannot reach nas.test', 'inconclusive', { extra_hosts: ['nas.test=192.0.2.1'] }],
      ['https://private.user:p@private.word@api.example.org', 'EAI_AGAIN', 'inconclusive'],
      ['', 'EAI_AGAIN', 'failed', { environment: { PASSWORD: 'p@private.word' } }],
      ['http://statz/', 'cannot resolve host statz', 'failed'],
      ['http://stats/ http://statz/', 'cannot resolve host stats', 'failed'],
      ['https://api.example.org', 'Temporary failure in name resolution', 'inconclusive'],
      ['https://apo.example.org', 'no such host apo.example.org', 'failed'],
      ['https://api.example.org', 'no such host api.example.org\nduplicate key', 'failed'],
      ['', 'no such host models.vendor.org', 'failed'],
      ['', 'no such host models.vendor.org', 'inconclusive', { image: 'windlass-test/busybox:2' }],
      ['', 'java.net.UnknownHostException: postgres', 'failed', { image: 'windlass-test/busybox:2' }],
      ['https://apo.example.org', 'EAI_AGAIN', 'failed'],
    ]) {
      vi.spyOn(sim.deps.engine, 'logs').mockImplementation(async function* () {
        yield* output.split('\n').map((text) => ({ stream: 'stderr', text }));
      });
      const result = await tryUpdate({ ...needing(url), ...run('exit 1'), ...change });
      expect(result.outcome, `${url}: ${output}`).toBe(outcome);
    }
    expect(new Set(lookup.mock.calls.map(([name]) => name))).toEqual(new Set(['api.example.org', 'apo.example.org']));
    lookup.mockRejectedValue(new Fault('HOOK_FAILED', 'no server responds'));
    const unchecked = await tryUpdate({ ...needing('https://api.example.org'), ...run('exit 1') });
    expect(unchecked).toMatchObject({ outcome: 'inconclusive', code: 'DNS_FAILED' });
  });

  it.each([
    [true, 'nginx: [emerg] host not found in upstream "api" in /etc/nginx/nginx.conf:9'],
    [true, 'Error: getaddrinfo EAI_AGAIN api\n    at lookup (node:dns:120) {\n}\n\nNode.js v22.1.0'],
    [true, 'panic: lookup api: server misbehaving\n\ngoroutine 1 [running]:\nmain.main()\n\t/main.go:9\nexit status 2'],
    [true, 'could not fetch http://api/keys\nGiving up.'],
    [false, 'unknown option --url=http://api/'],
    [false, 'warning: cannot reach api'],
    [false, 'cannot reach api\nbad schema version, exiting'],
  ])('counts as a complaint about a host (%s): %j', (isComplaint, log) => {
    expect(findComplaint(log.split('\n'), false) !== null).toBe(isComplaint);
  });

  it('needs a service that still runs to repeat its complaint', () => {
    expect(findComplaint(['1 cannot reach api'], true)).toBeNull();
    expect(findComplaint(['1 cannot reach api', '2 cannot reach api'], true)).not.toBeNull();
  });
});

// Tests on the simulator how rehearsals, gated updates and drills judge the answers of an application.

import { describe, expect, it, vi } from 'vitest';
import { getStack } from '../../../src/app/stacks/details.ts';
import { checkBackups } from '../../../src/app/system/doctor/backup-check.ts';
import { Fault } from '../../../src/core/fault.ts';
import { createSubject } from '../../../src/operations/rehearse/plan-update.ts';
import { rehearse } from '../../../src/operations/rehearse/rehearse.ts';
import { drill } from '../../../src/operations/restore/drill/drill.ts';
import { compose, SlowWorkFleet, stack } from '../../controller/slow-work-fleet.ts';
import { never } from '../../sim/restore-world.ts';
import { named, sweep } from '../../sweep.ts';

const HEAD = 'apiVersion: windlass/v1\nkind: Stack\n';
const GATE = 'hooks: { pre_update: [{ rehearse: true }] }';
const MINUTE_MS = 60_000;

const page =
  (status, html = '') =>
  () => ({ status, location: null, html });
const redirect =
  (location, then) =>
  ({ url }) =>
    url.pathname === '/' ? { status: 302, location, html: '' } : then();
const OK = { 80: page(200) };
const routes = (pages) => ({ 80: ({ url }) => (pages[url.pathname] ?? page(404))() });
const withScript = (script) => routes({ '/': page(200, '<script src="/a.js"></script>'), '/a.js': script });
const toHttps = (secure) => ({
  80: ({ url }) => ({ status: 308, location: `https://${url.host}${url.pathname}`, html: '' }),
  443: ({ isTls }) => (isTls ? secure() : page(400)()),
});
const checkCookie = ({ cookie }) =>
  cookie === 'a=1' ? page(200)() : { status: 302, location: '/', html: '', cookies: ['a=1; Path=/'] };

/** Deploys version 2. `serve` gives the ports of `web`, by the container's version and age, and whether it is a copy. */
async function deploy(serve, settings = '') {
  const fleet = await SlowWorkFleet.deploy(settings);
  const { world, clock } = fleet.sim;
  world.serve = ({ name, spec, startedAtMs }) => {
    if (name.includes('-db-')) return { 6379: () => 'other' };
    const version = Number(/VERSION\W+(\d)/.exec(JSON.stringify(spec.settings))[1]);
    return serve({ version, isCopy: name.includes('-drill'), ageMs: clock.nowMs() - startedAtMs });
  };
  return fleet;
}

function rehearseRelease(fleet) {
  const subject = createSubject(fleet.world.ctx, stack, fleet.release(3));
  return fleet.sim.run(rehearse(fleet.world.ctx, subject, { signal: never, trigger: 'test', turn: 'wait' }));
}

const rehearseChange = async (before, after, settings = '') => {
  const pick = ({ version, ageMs }) => {
    const ports = version < 3 ? before : after;
    return typeof ports === 'function' ? ports(ageMs) : ports;
  };
  const fleet = await deploy(pick, settings);
  return { fleet, result: await rehearseRelease(fleet) };
};

const listLiveRequests = (fleet) => fleet.sim.world.requests.filter(({ project }) => project === stack);
const listVerdicts = ({ evidence }) => evidence.answers.map(({ verdict }) => verdict);

describe('a rehearsal', () => {
  it.each(
    sweep(
      [
        ['a server error', OK, { 80: page(500) }],
        ['a refusal', OK, { 80: page(403) }],
        ['a circle of redirects', OK, { 80: redirect('/', page(200)) }],
        ['an error page', OK, { 80: page(200, '<title>Internal Error</title>') }],
        ['a page whose script is HTML', withScript(page(200, 'run()')), withScript(page(200, '<!doctype html>'))],
        ['silence', OK, { 80: () => 'silent' }],
        ['no listener', OK, {}],
        ['an error behind a redirect', OK, { 80: redirect('/login', page(500)) }],
        ['an installer', OK, { 80: redirect('/wp-admin/install.php', page(200)) }],
        ['an error beside a metrics port', { ...OK, 9090: page(200) }, { 80: page(500), 9090: page(200) }],
        [
          'an error after a slow first page',
          { 80: ({ isHttp }) => (isHttp ? page(200)() : 'silent') },
          { 80: page(500) },
        ],
        ['silence beside a metrics port', { ...OK, 9090: page(200) }, { 80: () => 'silent', 9090: page(200) }],
        ['an error on a new port', OK, { 8080: page(500) }],
      ],
      named('a server error', 'a page whose script is HTML', 'no listener', 'an installer'),
    ),
  )('fails if a good answer turns into %s', async (_what, before, after) => {
    const { fleet, result } = await rehearseChange(before, after, 'timeout: 90s');
    expect(result).toMatchObject({ outcome: 'failed', step: 'ask', code: 'ANSWER_FAILED' });
    expect(result.evidence.answers[0]).toMatchObject({ service: 'web', before: { status: 200 }, verdict: 'failed' });
    expect(result.message).toContain('web');
    expect(listLiveRequests(fleet)).toEqual([]);
  });

  it.each(
    sweep(
      [
        ['the same answer', OK, OK, ['same']],
        ['a new sign-in page', OK, { 80: redirect('/login', page(401)) }, ['changed']],
        ['a sign-in at another site', OK, { 80: redirect('https://sso.example.com/setup', page(500)) }, ['changed']],
        ['a check for cookies', OK, { 80: checkCookie }, ['same']],
        ['a move to HTTPS', OK, toHttps(page(200)), ['same', 'new']],
        ['a move to HTTPS without a certificate', OK, toHttps(() => 'other'), ['unproven', 'unproven']],
        ['two refusals', { 80: page(400) }, { 80: page(400) }, ['unproven']],
        [
          'a moved health path',
          routes({ '/health': page(200) }),
          routes({ '/up': page(200) }),
          ['unproven', 'unproven', 'new'],
        ],
        ['another port', OK, { 8080: page(200) }, ['changed']],
        ['a closed metrics port', { ...OK, 9090: page(200) }, OK, ['same', 'changed']],
        ['a slow start', OK, (ageMs) => (ageMs > 3 * MINUTE_MS ? OK : {}), ['same']],
        ['a long migration', OK, (ageMs) => ({ 80: page(ageMs > 3 * MINUTE_MS ? 200 : 503) }), ['same']],
        ['errors while the database starts', OK, (ageMs) => ({ 80: page(ageMs > 40_000 ? 200 : 500) }), ['same']],
        ['a service that needs the internet', { 80: page(502) }, { 80: page(500) }, ['unproven']],
        ['a repair', { 80: page(500) }, OK, ['new']],
        ['a service without HTTP', { 22: () => 'other', 25: () => 'silent' }, {}, []],
      ],
      named(
        'a new sign-in page',
        'a move to HTTPS',
        'errors while the database starts',
        'a service that needs the internet',
        'a service without HTTP',
      ),
    ),
  )('passes %s', async (_what, before, after, verdicts) => {
    const { result } = await rehearseChange(before, after);
    expect(result.outcome).toBe('passed');
    expect(listVerdicts(result)).toEqual(verdicts);
  });

  describe.each([
    ['is published', (port) => `ports: ["127.0.0.1:8123:${port}"]`],
    [
      'gets the requests of a proxy',
      (port) => `deploy: { labels: { traefik.http.services.web.loadbalancer.server.port: "${port}" } }`,
    ],
  ])('with a port that %s', (how, route) => {
    const BOTH = { ...OK, 9090: page(200) };
    const lateWeb = (ageMs) => (ageMs > MINUTE_MS ? BOTH : { 9090: page(200) });

    it.each(
      sweep(
        [
          ['fails if it moves', () => OK, { 8080: page(200) }, 80, 'failed'],
          ['passes if the route moves with it', () => OK, { 8080: page(200) }, 8080, 'passed'],
          ['fails if only the route moves', () => OK, OK, 81, 'failed'],
          ['passes if the route moves to another open port', () => BOTH, BOTH, 9090, 'passed'],
          ['fails if only the metrics port is left', () => BOTH, { 9090: page(200) }, 80, 'failed'],
          ['waits until it opens after the metrics port', lateWeb, { ...BOTH, 80: page(500) }, 80, 'failed'],
        ],
        named(how === 'is published' ? 'fails if it moves' : 'passes if the route moves with it'),
      ),
    )('%s', async (_what, before, after, port, outcome) => {
      const fleet = await deploy(
        ({ version, isCopy, ageMs }) => (version < 3 ? before(isCopy ? ageMs : Infinity) : after),
        'timeout: 90s',
      );
      const push = (version, port) =>
        fleet.sim.source.push({ 'shop/compose.yaml': compose(version).replace('web: {', `web: { ${route(port)},`) });
      push(2, 80);
      await fleet.sim.run(fleet.commands.deployments.apply({ stacks: [], prune: false }, fleet.call));
      const subject = createSubject(fleet.world.ctx, stack, push(3, port));
      const result = await fleet.sim.run(
        rehearse(fleet.world.ctx, subject, { signal: never, trigger: 'test', turn: 'wait' }),
      );
      expect(result.outcome).toBe(outcome);
    });
  });

  it.each(
    sweep(
      [
        ['passes on the error of the application', { 9000: () => 'other' }, { 80: page(500) }, 'failed'],
        ['falls silent beside an error', { 80: page(503) }, {}, 'failed'],
        ['falls silent by itself', OK, {}, 'inconclusive'],
      ],
      named('passes on the error of the application'),
    ),
  )('judges a proxy that has lost a capability and %s', async (_what, web, proxy, outcome) => {
    const { sim, world, commands, call } = await deploy(() => OK, 'timeout: 90s\nask: { db: { wait: 5s } }');
    const push = (version) =>
      sim.source.push({ 'shop/compose.yaml': compose(version).replace('db: {', 'db: { cap_add: [NET_ADMIN],') });
    push(2);
    await sim.run(commands.deployments.apply({ stacks: [], prune: false }, call));
    sim.world.serve = ({ name }) => {
      const isUpdated = /VERSION\W+3/.test(JSON.stringify(sim.world.container('shop-drill-web-1').spec.settings));
      if (name.includes('-db-')) return isUpdated ? proxy : OK;
      return isUpdated || !web[80] ? web : OK;
    };
    const subject = createSubject(world.ctx, stack, push(3));
    const result = await sim.run(rehearse(world.ctx, subject, { signal: never, trigger: 'test', turn: 'wait' }));
    expect(result).toMatchObject({ outcome, code: 'ANSWER_FAILED' });
  });

  it.each(
    sweep(
      [
        ['compares a renamed service with its old self', 'web:2', 'failed'],
        ['does not take another program for a renamed service', 'busybox:1', 'passed'],
      ],
      named('compares a renamed service with its old self'),
    ),
  )('%s', async (_what, image, outcome) => {
    const { sim, world } = await deploy(({ version }) => (version < 3 ? OK : { 80: page(500) }));
    const renamed = compose(3).replace('web: {', 'site: {').replace('web:1', image);
    const subject = createSubject(world.ctx, stack, sim.source.push({ 'shop/compose.yaml': renamed }));
    const result = await sim.run(rehearse(world.ctx, subject, { signal: never, trigger: 'test', turn: 'wait' }));
    expect(result.outcome).toBe(outcome);
    expect(result.evidence.answers).toMatchObject([{ service: 'site', after: { status: 500 } }]);
  });

  it('takes no longer for good answers or for a service that does not listen', { tags: 'release-only' }, async () => {
    const { result: asked } = await rehearseChange(OK, OK);
    const { result: mute } = await rehearseChange({}, {});
    const { result: spared } = await rehearseChange(OK, OK, 'ask: { web: false, db: false }');
    expect(asked.durationMs).toBe(spared.durationMs);
    expect(mute.durationMs).toBe(spared.durationMs);
    expect(asked.evidence).toMatchObject({ hasTests: false, healthchecks: ['web'] });
  });

  it('waits for the old version to listen where the live service does', async () => {
    const fleet = await deploy(({ version, isCopy, ageMs }) =>
      isCopy && ageMs < MINUTE_MS ? { 22: () => 'other' } : { 22: () => 'other', 80: page(version < 3 ? 200 : 500) },
    );
    expect(await rehearseRelease(fleet)).toMatchObject({ outcome: 'failed', code: 'ANSWER_FAILED' });
    expect(listLiveRequests(fleet)).toEqual([]);
  });

  it('tries TLS on a port that refuses a plain request', async () => {
    const secure = (status) => ({ 443: ({ isTls }) => page(isTls ? status : 400)() });
    const { result } = await rehearseChange(secure(200), secure(500));
    expect(result.evidence.answers).toMatchObject([{ before: { status: 200, isTls: true }, verdict: 'failed' }]);
  });

  it('passes a new domain for which the copy has no certificate', { tags: 'release-only' }, async () => {
    const { sim, world, commands, call } = await deploy(({ version }) =>
      toHttps(version < 3 ? page(200) : () => 'other'),
    );
    const push = (version) =>
      sim.source.push({
        'shop/compose.yaml': compose(version).replace('environment: {', `environment: { DOMAIN: v${version}.test,`),
      });
    push(2);
    await sim.run(commands.deployments.apply({ stacks: [], prune: false }, call));
    const subject = createSubject(world.ctx, stack, push(3));
    const result = await sim.run(rehearse(world.ctx, subject, { signal: never, trigger: 'test', turn: 'wait' }));
    expect(listVerdicts(result)).toEqual(['unproven', 'unproven']);
  });

  it('shows the new errors in the log, and holds nothing for them', async () => {
    let lines = [];
    const fleet = await deploy(({ version }) => {
      lines = [`12:0${version} ERROR no mail server`, ...(version < 3 ? [] : ['ready', 'KeyError: theme'])];
      return OK;
    });
    vi.spyOn(fleet.sim.deps.engine, 'logs').mockImplementation(async function* () {
      yield* lines.map((text) => ({ text }));
    });
    const { outcome, log } = await rehearseRelease(fleet);
    expect(outcome).toBe('passed');
    expect(log.filter((line) => line.includes('web'))).toEqual(['new in web: KeyError: theme']);
  });

  it('keeps neither a query nor a page', async () => {
    const { fleet, result } = await rehearseChange(OK, {
      80: redirect('/in;id=private?key=private', page(200, 'private')),
    });
    expect(result.evidence.answers[0].after).toMatchObject({ port: 80, status: 200, path: '/in' });
    expect(JSON.stringify([...fleet.sim.deps.store.values('')])).not.toContain('private"');
  });

  it("asks for the stack's paths under its host name, and fails if such a page is gone", async () => {
    const settings = 'ask: { web: { paths: [/wiki/Home], host: wiki.example.com, wait: 5s } }';
    const { fleet, result } = await rehearseChange(OK, { 80: page(404) }, settings);
    expect(result.outcome).toBe('failed');
    expect(result.durationMs).toBeLessThan(MINUTE_MS);
    const urls = fleet.sim.world.requests.filter(({ port }) => port === 80).map(({ url }) => url);
    expect(new Set(urls)).toEqual(new Set(['https://wiki.example.com/wiki/Home']));
  });

  it('sends nothing to a service for which it is turned off', async () => {
    const { fleet, result } = await rehearseChange(OK, { 80: page(500) }, 'ask: { web: false }');
    expect(result.outcome).toBe('passed');
    expect(fleet.sim.world.requests.filter(({ port }) => port === 80)).toEqual([]);
  });

  it('says so if it cannot ask, and holds nothing for that', async () => {
    const fleet = await deploy(() => OK);
    vi.spyOn(fleet.sim.deps.relay, 'open').mockRejectedValue(new Fault('HELPER_IMAGE_UNAVAILABLE', 'no bash'));
    const result = await rehearseRelease(fleet);
    expect(result).toMatchObject({ outcome: 'passed', evidence: { answers: [] } });
    expect(result.notExercised).toContain('service web was not asked for a page: no bash');
  });

  it.each(sweep([2, 3], [3]))('is inconclusive if the engine fails to ask version %i', async (failing) => {
    const fleet = await deploy(({ version }) => {
      if (version === failing) throw new Fault('ENGINE_REFUSED', 'no exec');
      return OK;
    });
    expect(await rehearseRelease(fleet)).toMatchObject({ outcome: 'inconclusive', code: 'ENGINE_REFUSED' });
  });
});

describe('the live stack', () => {
  /** Version 3 works only on the copy. */
  const breaksLive = ({ version, isCopy }) => ({ 22: () => 'other', 80: page(version === 3 && !isCopy ? 500 : 200) });

  async function failRelease(settings = '', serve = breaksLive) {
    const fleet = await deploy(serve, `${GATE}\n${settings}`);
    await fleet.startController();
    fleet.release(3);
    await fleet.until(() => fleet.listRuns('deploy')[0].outcome === 'failed');
    return fleet;
  }

  it('gets no request without a gate', async () => {
    const fleet = await deploy(breaksLive);
    await fleet.startController();
    fleet.release(3);
    await fleet.until(() => fleet.runs(3));
    expect(fleet.sim.world.requests).toEqual([]);
  });

  it('is asked once before and once after a good update, and only where the copy spoke HTTP', async () => {
    const fleet = await deploy(() => ({ ...OK, 22: () => 'other' }), GATE);
    await fleet.startController();
    fleet.release(3);
    await fleet.until(() => fleet.runs(3));
    expect(listLiveRequests(fleet).map(({ port }) => port)).toEqual([80, 80]);
  });

  it('fails the deploy, also at each retry, until a fix arrives', async () => {
    const fleet = await failRelease();
    await fleet.until(() => fleet.status.reason === 'Unhealthy');
    expect(fleet.sim.deps.store.attempt(stack).lastFault.code).toBe('ANSWER_FAILED');
    expect(await fleet.within(4 * MINUTE_MS, () => fleet.runs(3))).toBe(false);
    expect(fleet.listRuns('deploy').filter(({ outcome }) => outcome === 'failed').length).toBeGreaterThan(1);
    const readHealthy = () => fleet.sim.deps.store.conditions(stack).find(({ type }) => type === 'Healthy');
    expect(readHealthy()).toMatchObject({ status: 'False', message: expect.stringContaining('web:80 answered 500') });
    fleet.release(4);
    expect(await fleet.within(30_000, () => fleet.runs(4))).toBe(true);
    await fleet.until(() => readHealthy().status === 'True');
    expect(listLiveRequests(fleet).filter(({ port }) => port !== 80)).toEqual([]);
  });

  it('does not accept a second broken version because the first one answers as badly', {
    tags: 'release-only',
  }, async () => {
    const fleet = await failRelease('', ({ version, isCopy }) => ({ 80: page(version > 2 && !isCopy ? 500 : 200) }));
    const commit = fleet.release(4);
    await fleet.until(() =>
      fleet.listRuns('deploy').some((run) => run.revision === commit && run.outcome === 'failed'),
    );
    fleet.release(2);
    expect(await fleet.within(30_000, () => fleet.runs(2))).toBe(true);
  });

  it('rolls back, and tries again once the stack turns the question off', async () => {
    const fleet = await failRelease('onFailure: rollback');
    await fleet.until(() => fleet.runs(2));
    fleet.sim.source.push({ 'shop/stack.yaml': `${HEAD}${GATE}\nonFailure: rollback\nask: { web: false }\n` });
    await fleet.until(() => fleet.runs(3));
  });

  it('fails the deploy if only a metrics port still answers', { tags: 'release-only' }, async () => {
    const fleet = await failRelease('timeout: 60s', ({ version, isCopy }) =>
      version === 3 && !isCopy ? { 9090: page(200) } : { ...OK, 9090: page(200) },
    );
    expect(fleet.sim.deps.store.attempt(stack).lastFault.code).toBe('ANSWER_FAILED');
  });

  it.each(
    sweep(
      [
        ['an error', { 80: page(500) }, 'failed'],
        ['a good answer', OK, 'succeeded'],
        ['another port', { 8080: page(200) }, 'succeeded'],
      ],
      named('an error'),
    ),
  )('judges %s although the rehearsal was inconclusive', async (_what, after, outcome) => {
    const fleet = await deploy(({ version, isCopy }) => {
      if (version === 3 && isCopy) throw new Fault('ENGINE_REFUSED', 'no exec');
      return version === 3 ? after : OK;
    }, 'hooks: { pre_update: [{ rehearse: true, on_failure: continue }] }');
    await fleet.startController();
    const commit = fleet.release(3);
    const findRun = () => fleet.listRuns('deploy').find((run) => run.revision === commit && run.outcome !== 'running');
    await fleet.until(findRun);
    expect(findRun().outcome).toBe(outcome);
    expect(listLiveRequests(fleet).filter(({ port }) => port !== 80)).toEqual([]);
  });

  it('lets a fix end the wait for an answer', { tags: 'release-only' }, async () => {
    const fleet = await deploy(({ version, isCopy }) => (version === 3 && !isCopy ? {} : OK), GATE);
    await fleet.startController();
    fleet.release(3);
    await fleet.until(() => listLiveRequests(fleet).length > 3);
    fleet.release(4);
    expect(await fleet.within(30_000, () => fleet.runs(4))).toBe(true);
  });

  it('takes an update that is no worse than the version before it', async () => {
    const fleet = await deploy(({ isCopy }) => ({ 80: page(isCopy ? 200 : 500) }), GATE);
    await fleet.startController();
    fleet.release(3);
    expect(await fleet.within(30_000, () => fleet.runs(3))).toBe(true);
  });
});

describe('an API that answers only under its host name', () => {
  it.each(
    sweep(
      [
        ['passes with a new name', 'b.test', 'b.test', 200, ['https://a.test/health', 'https://b.test/health']],
        ['is held if it refuses the name of its route', 'a.test', 'typo.test', 200, []],
        ['is held if it fails beside a default site', 'a.test', 'a.test', 500, []],
      ],
      named('is held if it refuses the name of its route'),
    ),
  )('%s', async (_what, routed, allowed, status, liveRequests) => {
    const fleet = await deploy(({ version }) => ({
      80: ({ url }) => {
        if (url.host === 'localhost') return page(200)();
        if (url.host !== (version < 3 ? 'a.test' : allowed)) return page(400)();
        return routes({ '/health': page(version < 3 ? 200 : status) })[80]({ url });
      },
    }));
    const apply = (version, routed, allowed, settings) => {
      fleet.sim.source.push({
        'shop/stack.yaml': `${HEAD}${settings}\n`,
        'shop/compose.yaml': compose(version).replace(
          'environment: {',
          `environment: { VIRTUAL_HOST: ${routed}, HOSTS: ${allowed},`,
        ),
      });
      return fleet.sim.run(fleet.commands.deployments.apply({ stacks: [], prune: false }, fleet.call));
    };
    await apply(2, 'a.test', 'a.test', '');
    await apply(3, routed, allowed, `${GATE}\nask: { web: { wait: 1s } }`);
    const { store, state } = fleet.sim.deps;
    expect(store.attempt(stack)?.lastFault.code).toBe(liveRequests.length > 0 ? undefined : 'REHEARSAL_FAILED');
    expect(listLiveRequests(fleet).flatMap(({ url }) => (url.endsWith('/') ? [] : url))).toEqual(liveRequests);
    expect(state.stack.answers.get(stack).at(-1)).toMatchObject({ path: '/health', answer: { host: routed } });
  });
});

describe('a new secret', () => {
  /** Leaves the newest archive one release behind, as each gated update does. The data holds the right password. */
  async function prepare() {
    const fleet = await deploy(() => OK);
    const { sim, world, commands, call } = fleet;
    const apply = async (version, password, script = 'sleep infinity') => {
      await sim.deps.vault.put('password', 'fleet', password);
      await sim.deps.vault.put('script', 'fleet', script);
      const vars = 'vars: { PASSWORD: "ref+vault://password", SCRIPT: "ref+vault://script" }';
      sim.source.push({
        'shop/stack.yaml': `${HEAD}safeUpdates: when-possible\n${vars}\n`,
        'shop/compose.yaml': compose(version).replace(
          'environment: {',
          'command: [sh, -c, $SCRIPT], environment: { PASSWORD: $PASSWORD,',
        ),
      });
      await sim.run(commands.deployments.apply({ stacks: [], prune: false }, call));
      return sim.deps.store.attempt(stack)?.lastFault.code ?? 'deployed';
    };
    world.data.set('shop_data', 'first-password');
    await apply(3, 'first-password');
    await sim.run(commands.backups.create({ stack }, call));
    sim.world.serve = ({ name, spec }) => {
      if (name.includes('-db-')) return {};
      const [mount] = sim.world.container(name.replace('web', 'db')).spec.mounts;
      const settings = JSON.stringify(spec.settings);
      return { 80: page(settings.includes(world.data.get(mount.name)) && !/VERSION\W+9/.test(settings) ? 200 : 500) };
    };
    expect(await apply(4, 'first-password')).toBe('deployed');
    expect(listVerdicts(fleet.listRuns('rehearsal')[0].rehearsal)).toEqual(['same']);
    return { fleet, world, apply };
  }

  it.each(
    sweep(
      [
        ['a server error', 4, 'wrong-password', undefined],
        ['a server error, beside a release', 5, 'wrong-password', undefined],
        ['a crash', 4, 'first-password', 'echo denied; exit 1'],
        ['a crash, beside a release', 5, 'first-password', 'echo denied; exit 1'],
      ],
      named('a server error'),
    ),
  )('is held if it causes %s, and does not spoil the next rehearsals', async (_what, version, password, script) => {
    const { apply } = await prepare();
    expect(await apply(version, password, script)).toBe('REHEARSAL_FAILED');
    expect(await apply(9, 'first-password')).toBe('REHEARSAL_FAILED');
    expect(await apply(6, 'first-password')).toBe('deployed');
  });

  it('passes if the live data has got it since the last backup', { tags: 'release-only' }, async () => {
    const { fleet, world, apply } = await prepare();
    const earlier = fleet.listRuns('rehearsal').length;
    world.data.set('shop_data', 'second-password');
    expect(await apply(4, 'second-password')).toBe('deployed');
    expect(fleet.listRuns('rehearsal')).toHaveLength(earlier + 1);
    expect(await apply(9, 'second-password')).toBe('REHEARSAL_FAILED');
  });
});

describe('a drill', () => {
  async function prepare(first) {
    const ports = { copy: first, live: OK };
    const fleet = await deploy(({ isCopy }) => (isCopy ? ports.copy : ports.live), 'timeout: 90s');
    const run = () => fleet.sim.run(drill(fleet.world.ctx, stack, { signal: never }));
    return { fleet, ports, run };
  }

  it.each(
    sweep(
      [
        ['an error', { 80: page(500) }],
        ['an installer', { 80: redirect('/install.php', page(200)) }],
        ['silence', {}],
      ],
      named('an installer'),
    ),
  )('fails on %s where an earlier copy answered well, until one does again', async (_what, broken) => {
    const { fleet, ports, run } = await prepare(OK);
    expect(listVerdicts(await run())).toEqual(['new']);
    ports.copy = broken;
    await expect(run()).rejects.toMatchObject({ code: 'ANSWER_FAILED' });
    await expect(run()).rejects.toMatchObject({ code: 'ANSWER_FAILED' });
    expect(listVerdicts(fleet.sim.deps.state.stack.lastDrills.get(stack))).toEqual(['failed']);
    ports.copy = OK;
    expect(listVerdicts(await run())).toEqual(['same']);
    expect(listLiveRequests(fleet)).toEqual([]);
  });

  it("compares with a rehearsal's copy too, and obeys the settings in git", { tags: 'release-only' }, async () => {
    const { fleet, ports, run } = await prepare(OK);
    await rehearseRelease(fleet);
    ports.copy = { 80: page(500) };
    await expect(run()).rejects.toMatchObject({ code: 'ANSWER_FAILED' });
    fleet.sim.source.push({ 'shop/compose.yaml': compose(2), 'shop/stack.yaml': `${HEAD}ask: { web: false }\n` });
    await fleet.sim.run(fleet.commands.deployments.apply({ stacks: [], prune: false }, fleet.call));
    expect(await run()).toMatchObject({ outcome: 'verified' });
  });

  it('does not advise a longer wait for a proxy whose upstreams are not in the copy', async () => {
    const { fleet, run } = await prepare({ 80: page(502) });
    const { sim, world } = fleet;
    const readBlindSpot = async () => (await sim.run(getStack(world.ctx, { stack }))).blindSpot;
    await run();
    expect((await readBlindSpot()).help).toContain('ask: { web: false }');

    sim.world.engine.addNetwork({ name: 'edge', labels: {} });
    const edge = 'networks: { default: { name: edge, external: true } }\n';
    sim.source.push({
      'shop/compose.yaml': compose(2).replace('VERSION: "2"', 'VERSION: "2", UPSTREAM: "http://blog:80"') + edge,
      'shop/stack.yaml': `${HEAD}timeout: 90s\n`,
      'blog/compose.yaml': `services: { blog: { image: "windlass-test/web:1", environment: { VERSION: "1" } } }\n${edge}`,
    });
    await sim.run(fleet.commands.deployments.apply({ stacks: [], prune: false }, fleet.call));
    await sim.run(fleet.commands.backups.create({ stack }, fleet.call));
    expect((await run()).evidence.answers).toMatchObject([{ verdict: 'unproven', after: { lacksUpstream: true } }]);
    expect(await readBlindSpot()).toBeUndefined();
  });

  it('passes an application that has never worked in isolation', async () => {
    const { run } = await prepare({ 80: page(500) });
    await run();
    expect(await run()).toMatchObject({ outcome: 'verified', evidence: { answers: [{ verdict: 'unproven' }] } });
  });

  it.each(
    sweep(
      [
        ['a refused name', { 80: ({ url }) => page(url.host === 'app.example.com' ? 200 : 400)() }, null],
        ['a missing page', routes({ '/login': page(200) }), null],
        ['a port that stays closed', {}, OK],
      ],
      named('a refused name'),
    ),
  )('warns of %s, until the suggested setting cures it', async (_what, first, second) => {
    const { fleet, ports, run } = await prepare(first);
    const { sim, world } = fleet;
    const { outcome, message } = await run();
    const { blindSpot } = await sim.run(getStack(world.ctx, { stack }));
    expect(outcome).toBe('verified');
    expect(message).toContain(blindSpot.help);
    expect(await sim.run(checkBackups(world.ctx))).toContainEqual(
      expect.objectContaining({ check: 'answers', ok: true, help: blindSpot.help }),
    );
    sim.source.push({ 'shop/stack.yaml': `${HEAD}${blindSpot.help.split('`')[1]}\n` });
    await sim.run(fleet.commands.deployments.apply({ stacks: [], prune: false }, fleet.call));
    ports.copy = second ?? first;
    expect(listVerdicts(await run())).toEqual(['new']);
    expect(await sim.run(getStack(world.ctx, { stack }))).not.toHaveProperty('blindSpot');
  });

  it('passes if the live service has closed its port too', { tags: 'release-only' }, async () => {
    const { ports, run } = await prepare(OK);
    await run();
    Object.assign(ports, { copy: {}, live: {} });
    expect(await run()).toMatchObject({ outcome: 'verified', evidence: { answers: [] } });
  });
});

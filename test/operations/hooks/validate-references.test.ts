// Tests that invalid references in hooks are reported at plan time, before anything changes.
import { afterEach, describe, expect, it } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { runHookManually } from '../../../src/operations/lifecycle/run-hook.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const IMAGE = 'windlass-test/busybox:1';
const app = (hooks: string): string =>
  `apiVersion: windlass/v1\nkind: App\nversion: "1"\nvars: { host: { default: web }, pw: { secret: true, default: "@secret!" } }\nhooks: ${hooks}\n`;
const job = (more: string): string => `apiVersion: windlass/v1\nkind: Job\n${more}\n`;
const template = `services:
  web: { image: ${IMAGE}, networks: [inner], volumes: ["data:/data"], depends_on: { migrate: { condition: service_completed_successfully } } }
  migrate: { image: ${IMAGE}, command: ["true"] }
networks: { inner: {} }
volumes: { data: {} }
`;

const sims: SimEnvironment[] = [];
afterEach(() => {
  for (const sim of sims.splice(0)) sim.dispose();
});

function fleet(hooks: string, jobs: Record<string, string> = {}, files: Record<string, string> = {}) {
  const sim = new SimEnvironment();
  sims.push(sim);
  sim.source.push({
    'apps/shop/app.yaml': app(hooks),
    'apps/shop/compose.yaml': template,
    'stacks/shop.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: shop\n',
    ...Object.fromEntries(Object.entries(jobs).map(([name, text]) => [`apps/shop/${name}.job.yaml`, job(text)])),
    ...files,
  });
  return { sim, plan: () => sim.run(windlass(sim, ['plan'])) };
}

describe('planning an app validates, before any change,', () => {
  it.each([
    ['a service that is scaled', '{test: [{scale: {wb: 0}}]}', {}, /SERVICE_UNKNOWN.*`wb`[\s\S]*did you mean `web`/],
    [
      'a service in a branch',
      '{test: [{if: {value: a, equals: a}, then: [{wait-healthy: wb}]}]}',
      {},
      /SERVICE_UNKNOWN.*`wb`/,
    ],
    ['the service of a job', '{test: [{job: say}]}', { say: 'service: wb' }, /SERVICE_UNKNOWN.*`wb`/],
    [
      'the service of an exec',
      '{test: [{job: say}]}',
      { say: 'context: exec\nservice: wb\ncommand: a' },
      /SERVICE_UNKNOWN.*`wb`/,
    ],
    [
      'a network',
      '{test: [{job: say}]}',
      { say: 'service: web\nnetworks: [iner]' },
      /NETWORK_UNKNOWN[\s\S]*did you mean `inner`/,
    ],
    [
      'a volume',
      '{test: [{job: say}]}',
      { say: 'service: web\nvolumes: ["dat:/x"]' },
      /VOLUME_UNKNOWN[\s\S]*did you mean `data`/,
    ],
    [
      'a one-shot that would run again',
      '{test: [{scale: {migrate: 3}}]}',
      {},
      /ONE_SHOT_SCALED.*`migrate`[\s\S]*a job/,
    ],
    [
      'a URL that is invalid after templating',
      '{test: [{http: {url: "http://{{ vars.host }}:port/"}}]}',
      {},
      /HOOK_CALL_INVALID[\s\S]*http:\/\/web:port/,
    ],
    [
      'a header with a newline after templating',
      '{test: [{http: {url: "http://a/", headers: {A: "{{ \\"b\\\\nC: d\\" }}"}}}]}',
      {},
      /HOOK_CALL_INVALID[\s\S]*header A/,
    ],
  ])('%s', async (_what, hooks, jobs, pattern) => {
    const { sim, plan } = fleet(hooks, jobs as Record<string, string>);
    const { err, out } = await plan();
    expect(`${err}${out}`).toMatch(pattern);
    expect(await sim.apply()).toBeNull();
    expect(sim.world.mutatingCalls()).toEqual([]);
  });

  it('and accepts, valid references', async () => {
    const { sim } = fleet(
      '{post_install: [{job: say}, {scale: {migrate: "ref+hook://previous", web: 0}}], test: [{http: {url: "http://{{ vars.host }}/{{ vars.pw }}"}}]}',
      { say: 'service: web\nnetworks: [inner]\nvolumes: ["data:/data:ro", "./x:/x", /cache]\nscript: "true"' },
    );
    const outcome = await sim.apply();
    expect([...(outcome?.failures.values() ?? [])].map(String)).toEqual([]);
    expect(sim.deps.store.applied('shop')).not.toBeNull();
  });
});

it('reports that the project has no volumes when a job mounts one', async () => {
  const jobs = { say: 'service: web\nvolumes: ["data:/x"]' };
  const { plan } = fleet('{test: [{job: say}]}', jobs, {
    'apps/shop/compose.yaml': `services: { web: { image: ${IMAGE} } }\n`,
  });
  expect((await plan()).out).toMatch(/VOLUME_UNKNOWN[^\n]*`data`[\s\S]*the project declares no volumes/);
});

it('lets a pre phase refer to a service that only the deployed revision has', async () => {
  const two = (more: string) => `services:\n  web:\n    image: ${IMAGE}\n${more}`;
  const files = (hooks: string, more: string) => ({
    'stacks/shop/compose.yaml': two(more),
    'stacks/shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\nhooks: ${hooks}\n`,
  });
  const sim = new SimEnvironment();
  sims.push(sim);
  sim.source.push(files('{}', `  old:\n    image: ${IMAGE}\n`));
  await sim.apply();
  sim.source.push(files('{pre_update: [{scale: {old: 0}}]}', '    environment: { A: b }\n'));
  expect([...((await sim.apply())?.failures.values() ?? [])].map(String)).toEqual([]);
  expect(sim.deps.store.applied('shop')?.desired.services.map((service) => service.name)).toEqual(['web']);
});

it('does not restart a service that is inferred to be one-shot', async () => {
  const sim = new SimEnvironment();
  sims.push(sim);
  const scale = (target: string) => ({
    'stacks/shop/compose.yaml': `services:\n  web:\n    image: ${IMAGE}\n  init:\n    image: ${IMAGE}\n    command: ["true"]\n`,
    'stacks/shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\nhooks: {test: [{scale: {init: ${target}}}]}\n`,
  });
  sim.source.push(scale('"ref+cluster://node-count"'));
  await sim.apply();
  expect(sim.deps.store.applied('shop')?.roles).toMatchObject({ init: 'completed' });
  const snapshot = await sim.ctx.reader.read(await sim.source.fetch());
  sim.world.clearCalls();
  const { signal } = new AbortController();
  const failure = await sim.run(
    runHookManually(sim.ctx, snapshot, 'shop', 'test', { signal }).catch((error: unknown) => error),
  );
  expect(failure).toBeInstanceOf(Fault);
  expect(failure).toMatchObject({ code: 'HOOK_FAILED', message: expect.stringMatching(/init to 1: .*one-shot/) });
  expect(sim.world.mutatingCalls()).toEqual([]);
  sim.source.push(scale('1'));
  expect((await sim.evaluate()).map((result) => result.kind)).toEqual(['invalid']);
});

describe('`plan` and `validate` report the position of an invalid hook reference', () => {
  const APP = `apiVersion: windlass/v1
kind: App
version: "1"
hooks:
  test:
    - sleep: 1s
      weight: 7
    - scale:
        web: 0
        wb: 0
  post_update:
    - if: { value: a, equals: a }
      then:
        - sleep: 1s
        - exec: { service: wx, command: a }
          weight: -1
    - scale: { migrate: 2 }
    - job: say
  post_install: [{ job: say }]
`;
  const STACK = `apiVersion: windlass/v1
kind: Stack
app: shop
hooks:
  test:
    - wait-healthy: [web, wy]
      weight: -5
    - wait-healthy: wz
`;
  const JOB = 'apiVersion: windlass/v1\nkind: Job\nservice: wj\nnetworks:\n  - inner\n  - iner\nscript: a\n';
  const EXPECTED = [
    'ONE_SHOT_SCALED apps/shop/app.yaml:17:16',
    'SERVICE_UNKNOWN apps/shop/app.yaml:10:9',
    'SERVICE_UNKNOWN apps/shop/app.yaml:15:28',
    'SERVICE_UNKNOWN apps/shop/say.job.yaml:3:10',
    'NETWORK_UNKNOWN apps/shop/say.job.yaml:6:5',
    'SERVICE_UNKNOWN stacks/shop.yaml:6:27',
    'SERVICE_UNKNOWN stacks/shop.yaml:8:21',
  ];
  const FLEET = {
    'apps/shop/app.yaml': APP,
    'apps/shop/compose.yaml': template,
    'apps/shop/say.job.yaml': JOB,
    'stacks/shop.yaml': STACK,
  };
  const parseDiagnostics = (text: string): string[] =>
    [...text.matchAll(/^(?:error|warning)\[(\w+)\]: .*\n {2}at +(\S+)$/gm)].map(
      ([, code, position]) => `${code} ${position}`,
    );
  const planAndValidate = async (files: Record<string, string>): Promise<{ plan: string; validate: string }> => {
    const sim = new SimEnvironment();
    sims.push(sim);
    sim.source.push(files);
    const [plan, validate] = [await sim.run(windlass(sim, ['plan'])), await sim.run(windlass(sim, ['validate']))];
    expect([plan.code, validate.code]).toEqual([3, 3]);
    return { plan: plan.out, validate: validate.out };
  };

  it('in app, stack and job files, including branches and weighted actions', async () => {
    const { plan, validate } = await planAndValidate(FLEET);
    expect(parseDiagnostics(plan).sort()).toEqual([...EXPECTED].sort());
    expect(parseDiagnostics(validate).sort()).toEqual([...EXPECTED].sort());
    expect(validate).toContain('error[SERVICE_UNKNOWN]: unknown service `wb`');
    expect(plan).toContain('error[SERVICE_UNKNOWN]: unknown service `wb`');
  });

  it('in a bundled app', async () => {
    const sim = new SimEnvironment();
    sims.push(sim);
    const bundled = Object.fromEntries(
      Object.entries(FLEET).flatMap(([path, text]) => (path.startsWith('apps/') ? [[path.slice(5), text]] : [])),
    );
    Object.assign(sim.deps.settings, { bundled });
    sim.source.push({ 'stacks/shop.yaml': STACK });
    expect(parseDiagnostics((await sim.run(windlass(sim, ['validate']))).out).sort()).toEqual([...EXPECTED].sort());
  });

  it('in a plain project, a one-shot that would run again', async () => {
    const outputs = await planAndValidate({
      'stacks/shop/compose.yaml': template,
      'stacks/shop/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nhooks:\n  test:\n    - scale: { migrate: 3 }\n',
    });
    for (const text of [outputs.plan, outputs.validate])
      expect(parseDiagnostics(text)).toEqual(['ONE_SHOT_SCALED stacks/shop/stack.yaml:5:16']);
  });

  it('in a pre_backup phase that also has dump jobs', async () => {
    const { plan } = await planAndValidate({
      'apps/shop/app.yaml': app('{pre_backup: [{sleep: 1s}, {scale: {migrate: 3}, weight: 3}]}'),
      'apps/shop/compose.yaml': template,
      'apps/shop/dump.job.yaml': job('service: web\nscript: a'),
      'apps/shop/backup.yaml': 'apiVersion: windlass/v1\nkind: Backup\nvolumes: { include: [data] }\ndump: [dump]\n',
      'stacks/shop.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: shop\n',
    });
    expect(parseDiagnostics(plan)).toEqual(['ONE_SHOT_SCALED apps/shop/app.yaml:5:44']);
  });
});

it('`validate` warns once about an undeclared service in a pre phase, since it may be deployed', async () => {
  const hooks = 'hooks:\n  pre_update: [{ scale: { old: 0 } }]\n';
  for (const files of [
    {
      'stacks/shop/compose.yaml': template,
      'stacks/shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\n${hooks}`,
    },
    {
      'apps/shop/app.yaml': `apiVersion: windlass/v1\nkind: App\nversion: "1"\n`,
      'apps/shop/compose.yaml': template,
      'stacks/shop.yaml': `apiVersion: windlass/v1\nkind: Stack\napp: shop\n${hooks}`,
    },
  ]) {
    const sim = new SimEnvironment();
    sims.push(sim);
    sim.source.push(files);
    const { code, out, err } = await sim.run(windlass(sim, ['validate']));
    expect(out.match(/warning\[SERVICE_UNKNOWN\]: unknown service `old`/g)).toHaveLength(1);
    expect(out).toContain('unless it is deployed now, expected one of');
    expect([code, err.trim()]).toEqual([0, '1 stack: 0 errors, 1 warning']);
  }
});

describe('`validate` and an HTTP action', () => {
  const compose = `services:
  web:
    image: ${IMAGE}
    ports: ["8080:80", "127.0.0.1:8081:80", "192.0.2.1:8082:80", "8083:80/udp"]
    labels: { traefik.http.routers.web.rule: "Host(\`shop.example.com\`)" }
`;
  const call = (url: string, more = {}): object => ({ http: { url }, ...more });
  const listWarnedLines = async (phase: string, actions: readonly object[]): Promise<number[]> => {
    const sim = new SimEnvironment();
    sims.push(sim);
    const lines = actions.map((action) => `    - ${JSON.stringify(action)}\n`).join('');
    sim.source.push({
      'stacks/shop/compose.yaml': compose,
      'stacks/shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\nhooks:\n  ${phase}:\n${lines}`,
      'stacks/shop/ping.job.yaml': job('context: http\nhttp: { url: "http://localhost:8080/" }'),
    });
    const { code, out } = await sim.run(windlass(sim, ['validate']));
    expect(code).toBe(0);
    const warnings = out.matchAll(/^warning\[HOOK_CALLS_STOPPED_STACK\].*\n {2}at +\S+?:(\d+):/gm);
    return [...warnings].map(([, line]) => Number(line));
  };

  it('warns if it calls its own stack in pre_restore', async () => {
    const actions = [
      call('http://127.0.0.1:8080/down'),
      call('http://[::1]:8080/'),
      call('http://localhost:8081/'),
      call('http://192.0.2.1:8082/'),
      call('https://shop.example.com/down'),
      call('http://web/'),
      { job: 'ping' },
    ];
    expect(await listWarnedLines('pre_restore', actions)).toEqual(actions.map((_, index) => index + 5));
  });

  it('accepts it if it calls something else, may fail, or is in another phase', async () => {
    const actions = [
      call('http://127.0.0.1:9090/silence'),
      call('http://monitor.example.com:8080/'),
      call('https://status.example.com/?host=shop.example.com'),
      call('https://shop.example.com:9443/'),
      call('http://127.0.0.1:8082/'),
      call('http://127.0.0.1:8083/'),
      call('http://127.0.0.1:8080/', { on_failure: 'continue' }),
    ];
    expect(await listWarnedLines('pre_restore', actions)).toEqual([]);
    expect(await listWarnedLines('post_restore', [call('http://127.0.0.1:8080/')])).toEqual([]);
  });
});

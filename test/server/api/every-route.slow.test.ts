// Walks every route of the real router: who may call it, whether it matches the OpenAPI document, and that it shows no secret.

import { expect, it, onTestFinished, vi } from 'vitest';
import { Redactor } from '../../../src/adapters/process/redact.ts';
import { createEnvSecretProvider } from '../../../src/adapters/secrets/env.ts';
import { openVault } from '../../../src/adapters/vault/embedded.ts';
import { openAgeIdentity } from '../../../src/adapters/vault/identity.ts';
import { App } from '../../../src/app/app.ts';
import { Fault } from '../../../src/core/fault.ts';
import { API_PREFIX, type Route } from '../../../src/server/api/route.ts';
import { ROUTES } from '../../../src/server/api/routes.ts';
import type { Router } from '../../../src/server/context.ts';
import { QUIET_CALL } from '../../app/quiet-call.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { open } from '../../operations/trust/signed-fleet.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { OPERATOR_TOKEN, READ_ONLY_TOKEN, startTestServer, WEBHOOK_SECRET } from '../test-server.ts';
import {
  expectDocumentedError,
  expectDocumentedMessage,
  expectDocumentedResult,
  OPENAPI,
  readStream,
} from './api-client.ts';
import { serveFleet } from './served-fleet.ts';

const VAULT_SECRET = 'vault/canary+7f3a 9c?';
const ENV_SECRET = 'env/canary+41bd 02?';
const REQUEST = 'purge-shop';
const OPEN_PATHS = ['/session', '/healthz', '/readyz', '/*'];

const listForms = (secret: string): string[] => [
  secret,
  encodeURIComponent(secret),
  Buffer.from(secret).toString('base64').replace(/=+$/, ''),
];

const declareShop = (greeting: string) => ({
  'stacks/shop/stack.yaml': `apiVersion: windlass/v1
kind: Stack
vars: { A: "ref+vault://a", B: "ref+env://WINDLASS_SECRET_B", C: "@secret!" }
hooks:
  test:
    - exec: { service: web, command: printenv }
  pre_backup:
    - exec: { service: web, command: printenv }
`,
  'stacks/shop/compose.yaml': `services:
  web:
    image: windlass-test/busybox:1
    command: [sh, -c, "sleep infinity", "\${A}", "${greeting}"]
    environment: { A: "\${A}", B: "\${B}", C: "\${C}" }
    volumes: ["data:/data", "./site.conf:/site.conf:ro"]
volumes: { data: {} }
`,
  'stacks/shop/show.job.yaml':
    'apiVersion: windlass/v1\nkind: Job\ncontext: exec\nservice: web\ncommand: printenv\nmanual: true\n',
  'stacks/shop/site.conf': `greeting ${greeting}\n`,
});

/** A deployed stack that prints its secrets, with a backup, a pending change and a signed request. */
async function createFleet() {
  const fleet = await open();
  const { sim } = fleet;
  sim.world.engine.volumes.delete('shop_data');
  const archives = new SimArchives(sim);
  archives.volumes.set('shop_data', { file: 'content' });
  /** Like a new process, it knows no secret until it reads one. */
  const restart = () => {
    sim.crash();
    const { source, trust } = fleet.open().deps;
    const redactor = new Redactor();
    const identity = openAgeIdentity({ directory: sim.dir, redactor });
    const vault = openVault({ directory: sim.dir, identity, clock: sim.clock, redactor });
    onTestFinished(() => vault.close());
    const env = createEnvSecretProvider({ env: { WINDLASS_SECRET_B: ENV_SECRET }, allowed: [], redactor });
    const redaction = { redact: (text: string) => redactor.redact(text), hide: (text: string) => redactor.add(text) };
    const envelope = { recipient: async () => 'age1controller', seal: async () => 'sealed', open: async () => '[]' };
    archives.open({ source, trust, vault, envelope, providers: { env }, ...redaction });
    return vault;
  };
  const vault = restart();
  await vault.put('a', 'fleet', VAULT_SECRET);
  // A rollback needs an earlier version.
  for (const greeting of ['welcome', 'hello']) {
    fleet.commit(declareShop(greeting));
    expect(await windlass(sim, ['apply', '--yes'])).toMatchObject({ code: 0 });
  }
  const generated = (await vault.list()).find(({ scope }) => scope === 'stack/shop')!;
  const secrets = [VAULT_SECRET, ENV_SECRET, (await vault.find(generated.key, [generated.scope]))!];
  const lines = secrets.flatMap(listForms).map((text) => ({ stream: 'stdout' as const, text: `value ${text}` }));
  for (const container of sim.world.engine.containers.values())
    for (const line of lines) sim.world.engine.appendLog(container, line);
  sim.world.execResult = () => ({ exitCode: 0, lines });

  restart();
  expect(await windlass(sim, ['hooks', 'run', 'shop', 'test'])).toMatchObject({ code: 0 });
  restart();
  expect(await windlass(sim, ['job', 'run', 'shop', 'show'])).toMatchObject({ code: 0 });
  restart();
  const { archive } = await sim.run(new App(sim.deps).backups.create({ stack: 'shop' }, QUIET_CALL));
  fleet.commit(declareShop('goodbye'));
  fleet.request(REQUEST);
  await sim.deps.source.fetch();
  return { sim, restart, secrets, archive };
}

it('guards, documents and redacts every route', async () => {
  const { sim, restart, secrets, archive } = await createFleet();
  const forbidden = [...secrets, OPERATOR_TOKEN, READ_ONLY_TOKEN, WEBHOOK_SECRET].flatMap(listForms);
  const [lastHook] = sim.deps.store.runs({ stack: 'shop', limit: 1 })[0]?.hooks ?? [];
  const samples: Readonly<Record<string, string>> = {
    id: 'shop',
    stack: 'shop',
    name: REQUEST,
    archive,
    run: `${lastHook?.phase}-${lastHook?.startedAtMs}`,
    phase: 'test',
    job: 'show',
  };
  const fill = (path: string): string => path.replace(/[:{](\w+)\}?/g, (_, name: string) => samples[name] ?? name);
  const scan = (what: string, text: string): string => {
    expect(
      forbidden.filter((secret) => text.includes(secret)),
      what,
    ).toEqual([]);
    return text;
  };
  const start = async () => {
    restart();
    let router: Router | undefined;
    const server = await startTestServer(sim, {
      limits: { failureRate: { perSecond: 1_000, burst: 1_000 } },
      mount: (mounted) => {
        router = mounted;
      },
    });
    const send = async (method: string, path: string, token: string | null, body?: string) => {
      const response = await server.fetch(path, { method, token, ...(body && { body }) });
      scan(path, JSON.stringify([...response.headers]));
      return { status: response.status, text: scan(`${method} ${path}`, await response.text()) };
    };
    return { server, send, mounted: router!.routes.filter(({ method }) => method !== 'ALL') };
  };

  const { server, send, mounted } = await start();
  const inApi = mounted.filter(({ path }) => path.startsWith('/api/'));
  const documented = Object.entries<object>(OPENAPI.paths).flatMap(([path, operations]) =>
    Object.keys(operations).map((method) => `${method.toUpperCase()} ${fill(API_PREFIX + path)}`),
  );
  expect(inApi.map(({ method, path }) => `${method} ${fill(path)}`).sort()).toEqual(documented.sort());
  // A new action must be added here on purpose: none may restore, purge, approve or reveal.
  const actions = inApi.filter(({ method }) => method !== 'GET').map(({ path }) => path.split('/').at(-1));
  expect(new Set(actions)).toEqual(
    new Set([
      'reconcile',
      'skip-rehearsal',
      'accept',
      'suspend',
      'resume',
      'backups',
      'rollback',
      'restart',
      'cancel',
      'acknowledge',
      'run',
    ]),
  );
  const lastEvents = sim.deps.store.events({ limit: 1 });
  for (const { method, path } of mounted) {
    if (OPEN_PATHS.includes(path)) {
      await send(method, path.replace('*', ''), null);
      continue;
    }
    for (const token of [null, 'wrong-token-0123456789']) {
      const { status, text } = await send(method, fill(path), token);
      expect(status, `${method} ${path}`).toBe(401);
      expectDocumentedError(JSON.parse(text));
    }
    if (method !== 'GET')
      expect((await send(method, fill(path), READ_ONLY_TOKEN)).status, path).toBe(path === '/webhook' ? 401 : 403);
    else if (!path.startsWith('/api/')) expect((await send(method, path, READ_ONLY_TOKEN)).status, path).toBe(200);
  }
  for (const route of ROUTES) {
    const { status, text } = await send(route.method, `${fill(API_PREFIX + route.path)}?unknown=1`, OPERATOR_TOKEN);
    expect([status, JSON.parse(text).error.code], route.id).toEqual([400, 'USAGE']);
    if (!route.path.includes('/stacks/{id}')) continue;
    const unknown = toUrl(route).replace('/shop', '/absent');
    const body = route.body?.['digest'] && '{ "digest": "0" }';
    const reply = await send(route.method, unknown, OPERATOR_TOKEN, body);
    expect(reply.text, route.id).toContain('"code":"NOT_FOUND"');
    expect(reply.status, route.id).toBe(route.reportsProgress ? 200 : 404);
  }
  await server.close();

  function toUrl({ path, query = {} }: Route): string {
    const required = Object.keys(query).filter((name) => query[name]?.isRequired);
    return `${fill(API_PREFIX + path)}?${required.map((name) => `${name}=${samples[name]}`).join('&')}`;
  }

  // Each route is the first request after a restart, so that none relies on the secrets that another has read.
  const bodies: Record<string, string> = {};
  for (const route of ROUTES.filter(({ method }) => method === 'GET')) {
    if (route.messages) {
      const { server } = await start();
      const query = { getLogs: 'follow=true', streamEvents: 'after=0' }[route.id as string] ?? '';
      const stream = readStream(await server.fetch(toUrl(route) + query, { token: READ_ONLY_TOKEN }));
      let logged = 0;
      const lastId = String(lastEvents[0]?.seq);
      await stream.next(({ event, id }) => (event === 'log' ? ++logged === 9 : event === 'result' || id === lastId));
      await stream.close();
      scan(route.id, JSON.stringify(stream.messages));
      for (const message of stream.messages) expectDocumentedMessage(route, message);
      await server.close();
      if (route.id !== 'getLogs') continue;
    }
    const { server, send } = await start();
    const fetch = vi.spyOn(sim.deps.source, 'fetch');
    const { status, text } = await send('GET', toUrl(route), READ_ONLY_TOKEN);
    await server.close();
    expect(fetch, route.id).not.toHaveBeenCalled();
    bodies[route.id] = text;
    // The request has no receipt before it runs.
    if (route.path.endsWith('/receipt')) expect(status).toBe(404);
    else {
      expect(status, `${route.id}: ${text}`).toBe(200);
      expectDocumentedResult(route, JSON.parse(text));
    }
  }
  for (const id of ['getLogs', 'getHookLog', 'getJobLog', 'listStackRuns'])
    expect(bodies[id], id).toContain('value [redacted]');
  for (const id of ['diffStack', 'diffStackFiles', 'planFleet']) expect(bodies[id], id).toContain('goodbye');
  expect(sim.deps.store.events({ limit: 1 })).toEqual(lastEvents);

  const failing = await start();
  await failing.send('GET', `${API_PREFIX}/plan`, READ_ONLY_TOKEN);
  const quoted = secrets.flatMap(listForms);
  const fault = new Fault('ENGINE_REFUSED', quoted.join(' '), { data: { log: quoted } });
  const observe = vi.spyOn(sim.deps.engine, 'observe').mockRejectedValue(fault);
  const statuses: number[] = [];
  for (const route of ROUTES.filter(({ method, id }) => method === 'GET' && id !== 'streamEvents'))
    statuses.push((await failing.send('GET', toUrl(route), READ_ONLY_TOKEN)).status);
  expect(statuses).toContain(503);
  const followed = await failing.send('GET', `${API_PREFIX}/stacks/shop/logs?follow=true`, READ_ONLY_TOKEN);
  expect(followed.text).toMatch(/event: error\ndata: .*\[redacted\]/);
  await failing.send('GET', '/metrics', READ_ONLY_TOKEN);
  await failing.server.close();
  observe.mockRestore();

  for (const [id, command] of Object.entries({
    listStacks: 'get',
    getStack: 'get shop',
    planFleet: 'plan',
    diffStack: 'diff shop',
    listStackRuns: 'history shop',
    listBackups: 'backups list',
    listEvents: 'events',
  }))
    expect(JSON.parse(bodies[id] ?? ''), id).toEqual(
      JSON.parse((await windlass(sim, [...command.split(' '), '-o', 'json'])).out),
    );
}, 120_000);

it('lets a limited token read every route, and act only within its role and stacks', async () => {
  const permissions = {
    'shop-operator': { role: 'operator', stacks: ['sh*'] },
    'shop-reconciler': { role: 'reconciler', stacks: ['shop@local'] },
    'other-operator': { role: 'operator', stacks: ['wiki', 'shop-*', 'sho', 'shop@edge'] },
    'fleet-reconciler': { role: 'reconciler' },
  } as const;
  const tokens = Object.entries(permissions).flatMap(([name, permission]) => [
    { name, ...permission, source: { setting: name, value: `${name}-token` } },
    { name: `${name}-2`, ...permission, source: { setting: name, value: 'shared-value-token' } },
  ]);
  const { server, listActions } = await serveFleet(undefined, { settings: { tokens } });
  // The test above runs the handlers. Here it only matters which of them a request reaches.
  const reached: string[] = [];
  for (const route of ROUTES) {
    const handle = vi.spyOn(route, 'handle').mockImplementation(async () => {
      reached.push(route.id);
      return null;
    });
    onTestFinished(() => handle.mockRestore());
  }
  const listAllowed = async (name: string, method: string, address = 'shop', accept = '*/*'): Promise<string[]> => {
    reached.length = 0;
    for (const route of ROUTES.filter((candidate) => candidate.method === method)) {
      const path =
        route.path.replace('{id}', address).replace(/[{}]/g, '') + (route.query?.['phase'] ? '?phase=test' : '');
      const body = route.body?.['digest'] ? '{ "digest": "0" }' : null;
      const response = await server.fetch(API_PREFIX + path, {
        method,
        body,
        token: `${name}-token`,
        headers: { accept },
      });
      const text = await response.text();
      expect(response.status, `${name} ${route.id}: ${text}`).toBe(reached.includes(route.id) ? 200 : 403);
      if (response.status === 403) expectDocumentedError(JSON.parse(text));
    }
    return [...reached];
  };
  const listIds = (method: string): string[] => ROUTES.flatMap((route) => (route.method === method ? route.id : []));

  for (const name of ['other-operator', 'shop-reconciler'])
    expect(await listAllowed(name, 'GET')).toEqual(listIds('GET'));
  expect(await listAllowed('other-operator', 'POST')).toEqual([]);
  expect(await listAllowed('other-operator', 'POST', 'shop@local', 'text/event-stream')).toEqual([]);
  expect(await listAllowed('shop-reconciler', 'POST', 'wiki')).toEqual([]);
  expect(await listAllowed('shared-value', 'POST')).toEqual([]);
  expect(listActions()).toEqual([]);
  expect(await listAllowed('shop-reconciler', 'POST')).toEqual(['reconcileStack']);
  expect(await listAllowed('fleet-reconciler', 'POST')).toEqual(['reconcileFleet', 'reconcileStack']);
  expect(await listAllowed('shop-operator', 'POST')).toEqual(listIds('POST').filter((id) => id !== 'reconcileFleet'));
}, 60_000);

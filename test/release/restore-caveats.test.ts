// Tests on a real engine that data under a generated host name stays in sight, or else is reported at each step.
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type OpenDependencies, openDependencies } from '../../src/bootstrap/dependencies.ts';
import type { Request } from '../../src/core/spec/kinds/request.ts';
import type { RequestEvaluation } from '../../src/core/trust/request/request-evaluation.ts';
import type { OperationContext } from '../../src/operations/context.ts';
import { executeRequestOperation, planRequestOperation } from '../../src/operations/requests/request-operation.ts';
import { summariseRequest } from '../../src/operations/requests/summarise-request.ts';
import { docker, Fleet } from '../e2e/fleet.ts';
import { createAppContext } from '../integration/app-context.ts';
import { PROTECTED } from '../protect.ts';

const STACK = 'wlt-caveats';
const BASE = 'image: windlass-test/busybox:1, init: true, user: "0", network_mode: none, volumes: ["data:/data"]';
const REQUEST = { apiVersion: 'windlass/v1', reason: 'a test', expires: '2030-01-01T00:00:00Z', stack: STACK } as const;
const { signal } = new AbortController();

let fleet: Fleet;
let deps: OpenDependencies;
let ctx: OperationContext;

const inBroker = (script: string): string =>
  docker('exec', `${STACK}-broker-1`, 'sh', '-c', `mkdir -p /data/mq@$(hostname); cd /data/mq@$(hostname); ${script}`);

async function runOk(...args: string[]): Promise<{ out: string; err: string }> {
  const { code, out, err } = await fleet.windlass(...args);
  expect(code, `${args.join(' ')}: ${out}${err}`).toBe(0);
  return { out: out.trim(), err };
}

async function deploy(setting: string, ...flags: string[]): Promise<void> {
  fleet.push({
    [`stacks/${STACK}/compose.yaml`]: `services:
  broker: { ${BASE}, command: sleep 9999, ${setting} }
  worker: { ${BASE}, command: sleep 9999 }
volumes: { data: {} }
`,
  });
  await runOk('apply', STACK, '--yes', ...flags);
}

const summarise = (request: Request) =>
  summariseRequest(
    ctx,
    { id: 'undo', evaluation: { request, state: 'awaiting-approval', approvals: [] } as unknown as RequestEvaluation },
    signal,
  );

beforeAll(async () => {
  fleet = new Fleet({ settle: '100ms', settings: PROTECTED });
  fleet.owns(STACK);
  fleet.removeLeftovers();
  await deploy('');
  deps = await openDependencies({
    stateDir: fleet.state,
    source: { name: 'main', url: fleet.bare, ref: 'main' },
    settleMs: 100,
    archives: {},
  });
  ctx = createAppContext(deps);
  await deps.source.fetch();
});
afterAll(async () => {
  await deps?.close();
  await fleet.dispose();
});

const readWorkerName = (): string => docker('exec', `${STACK}-worker-1`, 'hostname');

async function restore(id: string, archive: string): Promise<string> {
  const planned = await planRequestOperation(ctx, { ...REQUEST, kind: 'Restore', archive, safety: 'none' }, signal);
  if (planned.kind === 'wait') throw new Error(planned.why);
  return executeRequestOperation(ctx, id, planned.work, { signal });
}

it('keeps the name through a heal and an update, and restores the name of the archive', async () => {
  const name = inBroker('echo order >queue; hostname');
  const workerName = readWorkerName();
  docker('exec', `${STACK}-worker-1`, 'sh', '-c', 'echo 1 | tee /data/$(hostname).log /data/$(hostname).lock');
  const { out: archive, err } = await runOk('backup', STACK);
  expect(err).not.toContain('hostname');
  expect(JSON.parse((await fleet.query('backups', 'show', archive, '-o', 'json')).out).manifest.hostnames).toEqual({
    broker: name,
  });

  docker('rm', '--force', `${STACK}-broker-1`, `${STACK}-worker-1`);
  await runOk('apply', '--yes');
  expect(inBroker('cat queue')).toBe('order');
  expect(readWorkerName()).not.toBe(workerName);
  await deploy('labels: { release: "2" }');
  expect(inBroker('cat queue')).toBe('order');

  await deploy('hostname: other', '--without-data');
  deps.state.stack.keptHostnames.delete(STACK);
  await restore('undo', archive);
  expect(inBroker('cat queue')).toBe('order');
  expect(deps.state.stack.keptHostnames.get(STACK)).toEqual({ broker: name });
  await runOk('resume', STACK);
});

it('warns of the data of a replica in the backup, the summary and the outcome', async () => {
  await deploy('deploy: { replicas: 2 }', '--without-data');
  const cure = `hostname: "${inBroker('echo order >queue; hostname')}"`;
  expect((await summarise({ ...REQUEST, kind: 'Move', target: `${STACK}-2` })).storage?.join()).toContain(cure);

  const { out: archive, err } = await runOk('backup', STACK);
  expect(err.split('\n').filter((line) => line.includes('hostname'))).toEqual([expect.stringContaining(cure)]);
  expect((await summarise({ ...REQUEST, kind: 'Restore', archive, safety: 'none' })).warnings.join()).toContain(cure);
  expect(await restore('undo-replicas', archive)).toContain(cure);
});

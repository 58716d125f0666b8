// What every runtime must do, seen through the CLI. The cases follow one stack through its life, in order.
import { expect, it } from 'vitest';
import { stringify } from 'yaml';
import type { StackStatus } from '../../src/app/stacks/details.ts';
import type { ContainerLogLine } from '../../src/app/stacks/logs.ts';
import type { ContainerTrace } from '../../src/app/stacks/trace.ts';
import type { StackDiff } from '../../src/core/diff/change.ts';
import type { RuntimeKind } from '../../src/core/state/placement.ts';
import type { RunRecord } from '../../src/core/status/event.ts';

export interface RuntimeHarness {
  /** Returns the commit. A null text removes the file. */
  push(files: Readonly<Record<string, string | null>>): string;
  windlass(...args: readonly string[]): Promise<{ readonly code: number; readonly out: string; readonly err: string }>;
  /** Asks the engine, not Windlass, for the names of a service's running containers. */
  listRunning(service: string): Promise<readonly string[]>;
  /** Identifies each running process of a service, so that a restart changes the result. */
  listStarts(service: string): Promise<readonly string[]>;
  /** Removes a service behind Windlass's back. */
  removeService(service: string): Promise<void>;
  /** Lists the stack's containers, services and networks. */
  listResources(): Promise<readonly string[]>;
}

export interface ContractSubject {
  readonly runtime: RuntimeKind;
  readonly stack: string;
  readonly node: string;
  getHarness(): RuntimeHarness;
}

const IMAGE = 'windlass-test/busybox:1';
/** The test kernel has no IPVS, and Swarm's default monitor period would slow every update down. */
const SWARM_DEPLOY = { endpoint_mode: 'dnsrr', update_config: { parallelism: 0, monitor: '500ms' } };

export function runRuntimeContract({ runtime, stack, node, getHarness }: ContractSubject): void {
  const defineService = (script: string, replicas: number) => ({
    image: IMAGE,
    command: ['sh', '-c', script],
    init: true,
    stop_grace_period: '1s',
    deploy: { replicas, ...(runtime === 'swarm' ? SWARM_DEPLOY : {}) },
  });
  const push = (webScript: string): string =>
    getHarness().push({
      [`stacks/${stack}/stack.yaml`]: stringify({ apiVersion: 'windlass/v1', kind: 'Stack', runtime, node }),
      [`stacks/${stack}/compose.yaml`]: stringify({
        services: {
          web: defineService(webScript, 2),
          db: { ...defineService('echo db; sleep infinity', 1), volumes: ['data:/data'] },
        },
        volumes: { data: {} },
      }),
    });
  const serve = (version: string): string => `echo ${version}; sleep infinity`;

  async function run(...args: readonly string[]): Promise<string> {
    const { code, out, err } = await getHarness().windlass(...args);
    expect(code, `windlass ${args.join(' ')}\n${out}${err}`).toBe(0);
    return out;
  }
  const read = async <T>(...args: readonly string[]): Promise<T> =>
    JSON.parse((await getHarness().windlass(...args, '-o', 'json')).out);
  const apply = () => run('apply', stack, '--yes');
  const listChanged = async () => [
    ...new Set((await read<StackDiff>('diff', stack)).changes.map(({ service }) => service)),
  ];
  const listRunning = async (service: string) => [...(await getHarness().listRunning(service))].sort();
  const listStarts = async (service: string) => [...(await getHarness().listStarts(service))].sort();
  const count = async () => [(await listRunning('web')).length, (await listRunning('db')).length];
  const readReady = async () =>
    (await read<StackStatus>('get', stack)).conditions.find(({ type }) => type === 'Ready')?.status;

  /** Returns the output of each running container. */
  async function readLogs(service: string): Promise<readonly string[]> {
    const lines = (await run('logs', stack, service, '-o', 'json')).trim().split('\n');
    const entries = lines.map((line): ContainerLogLine => JSON.parse(line));
    const running = await listRunning(service);
    return running.map((name) => entries.findLast(({ container }) => container === name)?.line ?? '');
  }

  let first = '';

  it('installs a stack, after which nothing differs and nothing restarts', async () => {
    first = push(serve('one'));
    await apply();
    expect(await count()).toEqual([2, 1]);
    expect(await readReady()).toBe('True');
    await run('wait', stack, '--timeout', '1s');
    const starts = await listStarts('web');
    expect(await listChanged()).toEqual([]);
    await apply();
    expect(await listStarts('web')).toEqual(starts);
  });

  it('prints the logs of every replica, and refuses an unknown service', async () => {
    expect(await readLogs('web')).toEqual(['one', 'one']);
    expect((await getHarness().windlass('logs', stack, 'nope')).code).not.toBe(0);
  });

  it('traces the stack and one of its containers to the commit', async () => {
    const traced = await read<ContainerTrace[]>('trace', stack);
    expect(traced.map(({ service }) => service).sort()).toEqual(['db', 'web', 'web']);
    const [container = ''] = await listRunning('db');
    expect(await read('trace', container)).toMatchObject([{ container, service: 'db', node, revision: first }]);
  });

  it('updates only the service that changed', async () => {
    const db = await listStarts('db');
    push(serve('two'));
    expect(await listChanged()).toEqual(['web']);
    await apply();
    expect(await readLogs('web')).toEqual(['two', 'two']);
    expect(await listStarts('db')).toEqual(db);
  });

  it('rolls back to the previous commit', async () => {
    await run('rollback', stack, '--yes');
    expect(await readLogs('web')).toEqual(['one', 'one']);
    expect((await read<StackStatus>('get', stack)).applied?.revision).toBe(first);
  });

  it('fails a deploy whose service crashes, and recovers with the next commit', async () => {
    push('exit 3');
    expect((await getHarness().windlass('apply', stack, '--yes')).code).not.toBe(0);
    expect(await readReady()).toBe('False');
    expect((await read<RunRecord[]>('history', stack)).map(({ outcome }) => outcome)).toContain('failed');
    push(serve('three'));
    await apply();
    expect(await readLogs('web')).toEqual(['three', 'three']);
  });

  it('repairs a service that was removed manually', async () => {
    await getHarness().removeService('web');
    expect(await listChanged()).toEqual(['web']);
    await apply();
    expect(await count()).toEqual([2, 1]);
  });

  it('restarts every container without causing drift', async () => {
    const before = await listStarts('web');
    const { containers } = await read<{ containers: string[] }>('stack', 'restart', stack);
    expect(containers.sort()).toEqual([...(await listRunning('db')), ...(await listRunning('web'))]);
    const after = await listStarts('web');
    expect(after.filter((start) => !before.includes(start))).toHaveLength(2);
    expect(await listChanged()).toEqual([]);
  });

  it('scales only a suspended stack', async () => {
    expect((await getHarness().windlass('stack', 'scale', stack, 'web=1')).code).not.toBe(0);
    await run('suspend', stack);
    expect(await read('stack', 'scale', stack, 'web=1')).toMatchObject({
      scaled: [{ service: 'web', before: 2, after: 1 }],
    });
    expect(await count()).toEqual([1, 1]);
  });

  it('starts a stopped stack with the replica counts that it had', async () => {
    await run('stack', 'stop', stack);
    expect(await count()).toEqual([0, 0]);
    await run('stack', 'start', stack);
    expect(await count()).toEqual([1, 1]);
  });

  it('restores the declared replica counts on resume', async () => {
    await run('resume', stack);
    await apply();
    expect(await count()).toEqual([2, 1]);
    expect(await listChanged()).toEqual([]);
  });

  it('deploys nothing over a stopped stack', async () => {
    await run('stack', 'stop', stack);
    await getHarness().windlass('apply', stack, '--yes');
    expect(await count()).toEqual([0, 0]);
  });

  it('prunes a removed stack on confirmation, and keeps its volume', async () => {
    getHarness().push({ [`stacks/${stack}/stack.yaml`]: null, [`stacks/${stack}/compose.yaml`]: null });
    const { digest } = await read<{ digest: string }>('prune');
    expect(await getHarness().listResources()).not.toEqual([]);
    await run('prune', '--confirm', digest);
    // Swarm's nodes delete the containers of ended tasks in the background.
    await expect.poll(() => getHarness().listResources(), { timeout: 60_000, interval: 500 }).toEqual([]);
    expect(await run('prune')).toContain(`volume ${stack}_data`);
  });
}

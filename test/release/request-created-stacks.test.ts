// Tests that a running controller manages stacks created by requests, on a real engine.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { openDependencies } from '../../src/bootstrap/dependencies.ts';
import type { Purge } from '../../src/core/spec/kinds/request.ts';
import type { OperationContext } from '../../src/operations/context.ts';
import { planPurge, purge } from '../../src/operations/requests/purge.ts';
import { runClone } from '../../src/operations/restore/clone/clone.ts';
import { planClone } from '../../src/operations/restore/clone/plan-clone.ts';
import { planRestore } from '../../src/operations/restore/plan/plan-restore.ts';
import { restore } from '../../src/operations/restore/restore.ts';
import { containersOf, docker, Fleet, until } from '../e2e/fleet.ts';
import { createAppContext } from '../integration/app-context.ts';
import { PLAIN, PROTECTED } from '../protect.ts';

const STACK = 'wlt-byreq';
const TARGET = 'wlt-byreq2';
const COMPOSE = `services:
  web:
    image: windlass-test/busybox:1
    command: sleep 1d
    network_mode: none
    stop_grace_period: 0s
    user: "0"
    volumes: [data:/data]
volumes: { data: {} }
`;
const PRUNED = 'wlt-byreq3';
const { signal } = new AbortController();
const unexpectedCall = () => Promise.reject(new Error('not asked for'));

describe('a stack created by a request', () => {
  let fleet: Fleet;
  const stateOf = (): string => docker('inspect', '-f', '{{.State.Status}}', `${TARGET}-web-1`);
  const runs = async () =>
    JSON.parse((await fleet.query('history', TARGET, '-o', 'json')).out) as { operation: string; outcome: string }[];
  const ready = async (): Promise<string> =>
    JSON.parse((await fleet.query('get', TARGET, '-o', 'json')).out)
      .conditions.filter((condition: { type: string }) => /^(Ready|Healthy)$/.test(condition.type))
      .map((condition: { status: string }) => condition.status)
      .join(' ');

  const withContext = async (work: (ctx: OperationContext) => Promise<void>): Promise<void> => {
    const source = { name: 'main', url: fleet.bare, ref: 'main' };
    const deps = await openDependencies({ stateDir: fleet.state, source, settleMs: 100, settleSamples: 2 });
    try {
      await work(createAppContext(deps));
    } finally {
      await deps.close();
    }
  };
  /** Summarizes the stack's Ready condition, container command and number of holds. */
  const summarize = async (stack: string): Promise<string> => {
    const { conditions, holds } = JSON.parse((await fleet.query('get', stack, '-o', 'json')).out);
    const { status, reason } = conditions.find((condition: { type: string }) => condition.type === 'Ready');
    const command = JSON.parse(docker('inspect', '-f', '{{json .Config.Cmd}}', `${stack}-web-1`)).join(' ');
    return `${status} ${reason}: ${command}, ${holds.length} holds`;
  };

  const succeed = async (...args: string[]): Promise<string> => {
    const { code, out, err } = await fleet.query(...args);
    expect(code, out + err).toBe(0);
    return out.trim();
  };
  /** Clones a new backup of the stack, and returns that archive. */
  const cloneAs = async (target: string): Promise<string> => {
    const archive = await succeed('backup', STACK);
    await withContext(async (ctx) => {
      const result = await planClone(ctx, { kind: 'Clone', stack: STACK, target, archive }, signal);
      if (result.kind === 'wait') throw new Error(result.why);
      await runClone(ctx, result.plan, {
        signal,
        id: `q-${target}`,
        backup: unexpectedCall,
        backUpSource: unexpectedCall,
      });
    });
    expect(docker('exec', `${target}-web-1`, 'cat', '/data/rows')).toBe('row');
    return archive;
  };

  beforeAll(async () => {
    let settings = PLAIN;
    fleet = new Fleet({ settings: { ...PROTECTED, write: (clone) => settings.write(clone) } });
    fleet.owns(STACK, TARGET, PRUNED, `${STACK}-drill`, `${TARGET}-drill`);
    fleet.removeLeftovers();
    // A test kills a backup that has stopped the service. With restic, the stop would be too short to notice.
    const stackFile = 'apiVersion: windlass/v1\nkind: Stack\nbackup: { quiesce: { web: stop }, restic: [] }\n';
    fleet.push({ [`stacks/${STACK}/compose.yaml`]: COMPOSE, [`stacks/${STACK}/stack.yaml`]: stackFile });
    await succeed('apply', '--yes');
    docker('exec', `${STACK}-web-1`, 'sh', '-c', 'echo row > /data/rows');
    await cloneAs(PRUNED);

    settings = PROTECTED;
    fleet.push({});
    await succeed('apply', '--yes');
    const archive = await cloneAs(TARGET);
    await withContext(async (ctx) => {
      const result = await planRestore(ctx, { stack: STACK, archive, safety: 'none' }, signal);
      if (result.kind === 'wait') throw new Error(result.why);
      await restore(ctx, result.plan, { signal, id: 'r1', backup: unexpectedCall });
    });
  });
  afterAll(() => fleet.dispose());

  it('is restarted after a manual stop and after a killed backup', async () => {
    const controller = fleet.start('--interval', '1h');
    await until(ready, (now) => now === 'True True');
    docker('stop', `${TARGET}-web-1`);
    await until(
      async () => stateOf(),
      (now) => now === 'running',
    );
    await until(ready, (now) => now === 'True True');

    // The file is large enough for the test to kill a backup while it runs.
    docker('exec', `${TARGET}-web-1`, 'sh', '-c', 'dd if=/dev/urandom of=/data/big bs=1M count=256 2>/dev/null');
    await fleet.killed(['backup', TARGET], () => stateOf() === 'exited');
    await until(
      async () => stateOf(),
      (now) => now === 'running',
    );
    await until(runs, (all) => all.find((run) => run.operation === 'backup')?.outcome === 'interrupted');
    await until(ready, (now) => now === 'True True');
    await controller.kill('SIGTERM');
    expect((await fleet.windlass('diff', TARGET)).code).toBe(0);
    docker('exec', `${TARGET}-web-1`, 'rm', '/data/big');
  });

  it.each([
    ['that was restored', STACK, '1d'],
    ['that git declares only afterwards', TARGET, '4d'],
  ])('a stack %s is held until a later commit releases it permanently', async (_, stack, first) => {
    const declare = (time: string) =>
      fleet.push({ [`stacks/${stack}/compose.yaml`]: COMPOSE.replace('sleep 1d', `sleep ${time}`) });
    declare(first);
    const controller = fleet.start('--interval', '1h', '--poll', '1s');
    const becomes = (wanted: RegExp) =>
      until(
        () => summarize(stack),
        (now) => wanted.test(now),
      );
    await becomes(/^False Held: sleep 1d, 1 holds$/);
    declare('2d');
    await becomes(/^True Succeeded: sleep 2d, 0 holds$/);
    declare(first);
    await becomes(new RegExp(`^True Succeeded: sleep ${first}, 0 holds$`));
    await controller.kill('SIGTERM');
  });

  it('can be pruned by name and then purged', async () => {
    const request: Purge = {
      apiVersion: 'windlass/v1',
      kind: 'Purge',
      stack: PRUNED,
      volumes: 'all',
      reason: 'no longer needed',
      expires: '2030-01-01T00:00:00Z',
    };
    const volumes = () => docker('volume', 'ls', '-q', '--filter', `label=com.docker.compose.project=${PRUNED}`);
    const purged = async (): Promise<string> => {
      let why = '';
      await withContext(async (ctx) => {
        const facts = await planPurge(ctx, request, signal);
        if (facts.kind === 'wait') why = facts.why;
        else await purge(ctx, facts.plan, signal);
      });
      return why;
    };
    expect((await fleet.windlass('plan')).out).toMatch(new RegExp(`${PRUNED}: .*request.*windlass prune ${PRUNED}`));
    expect((await fleet.windlass('render', PRUNED)).out).toMatch(/sleep/);
    expect(await purged()).toContain(`windlass prune ${PRUNED}`);
    const listed = await fleet.windlass('prune', PRUNED);
    const [, confirm = ''] = /prune .* --confirm ([0-9a-f]{16})/.exec(listed.err) ?? [];
    const done = await fleet.windlass('prune', PRUNED, '--confirm', confirm);
    expect([done.code, done.err]).toEqual([0, '']);
    expect([Object.keys(containersOf(PRUNED)), volumes()]).toEqual([[], expect.stringMatching(PRUNED)]);
    expect(await purged()).toBe('');
    expect([volumes(), (await fleet.windlass('get', PRUNED)).code]).toEqual(['', 3]);
  });

  it('`backups import` rejects a named pipe instead of blocking', async () => {
    const pipe = join(fleet.state, 'pipe');
    execFileSync('mkfifo', [pipe]);
    expect((await fleet.windlass('backups', 'import', pipe)).err).toMatch(/regular file/);
  });
});

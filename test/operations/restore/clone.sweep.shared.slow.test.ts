// Tests clones and moves on the simulator, including failures and crashes.
import { describe, expect, it } from 'vitest';
import { createPlan } from '../../../src/app/deployments/plan.ts';
import { liftHolds } from '../../../src/app/stacks/holds.ts';
import { Fault } from '../../../src/core/fault.ts';
import type { Move } from '../../../src/core/spec/kinds/request.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import type { Dependencies } from '../../../src/operations/dependencies.ts';
import { selectActiveHold } from '../../../src/operations/guards/active-holds.ts';
import { unquiesceStack } from '../../../src/operations/lifecycle/quiesce.ts';
import { listOrphanedVolumes } from '../../../src/operations/lifecycle/uninstall.ts';
import {
  computeOperationDigest,
  describeOperationChanges,
  executeRequestOperation,
  listOperationLeases,
  planRequestOperation,
} from '../../../src/operations/requests/request-operation.ts';
import { listRequestProgress } from '../../../src/operations/requests/request-progress.ts';
import type { CloneRequest } from '../../../src/operations/restore/clone/clone-obstacles.ts';
import { computeCloneDigest } from '../../../src/operations/restore/clone/plan-clone.ts';
import { planRestore } from '../../../src/operations/restore/plan/plan-restore.ts';
import { restore } from '../../../src/operations/restore/restore.ts';
import { acceptRevision } from '../../../src/operations/source/accept-revision.ts';
import { getOperationStack } from '../../../src/state/request-subjects.ts';
import { listQuiescedStacks } from '../../../src/state/stops.ts';
import { pluggedApp } from '../../sim/plugged-app.ts';
import { CrashingProcess, never, type RestoreWorld } from '../../sim/restore-world.ts';
import { everyNth, sweep } from '../../sweep.ts';
import {
  archiveOf,
  backups,
  COMPOSE,
  deployShop,
  FILES,
  getSourceState,
  listPhases,
  listQuiesceKeys,
  planned,
  realBackup,
  run,
  STACK,
  tryPlan,
} from './clone-fixture.ts';

describe('a clone', () => {
  it('from an archive runs alongside the original with its own secrets', async () => {
    const world = await deployShop();
    const plan = await planned(world, { archive: await archiveOf(world) });
    expect(plan.lines.join('\n')).toMatch(/secrets .* not copied/);
    expect(JSON.stringify(plan)).not.toContain('its secret');
    expect(plan.restore?.made.files.find((file) => file.path.endsWith('stack.yaml'))?.text).toContain(
      '@secret(20,hex)!',
    );
    const process = new CrashingProcess();
    world.restart(process);
    expect(await run(world, plan)).toMatch(/^shop2 .*clone of shop .*[0-9a-f]{12}$/);
    // The pre_clone job runs on the original and the post_clone job on the clone.
    expect(process.callLog.filter((call) => call === 'oneShots.start')).toHaveLength(2);
    expect(world.readMount('shop2-web-1', '/data')).toBe('old data');
    expect(world.readMount('shop-web-1', '/data')).toBe('live data');
    expect(world.secrets.get('stack/shop2 PASSWORD')).toMatch(/^minted/);
    expect(world.secrets.get('stack/shop PASSWORD')).toBe('its secret');
    expect(world.safety).toEqual([]);
    expect(listPhases(world)).toEqual(['pre_clone', 'post_clone']);
  });

  it.each(
    sweep(
      [
        ['that was never restored', false],
        ['that was itself restored', true],
      ],
      everyNth(2),
    ),
  )('of an app instance %s generates new secrets with the original policies', async (_, isRestored) => {
    const world = await deployShop({
      'apps/pg/app.yaml': `apiVersion: windlass/v1
kind: App
version: "1"
vars: { password: { secret: true, default: "@secret(20,hex)!" }, other: { secret: true } }
`,
      'apps/pg/compose.yaml': `services:
  web:
    image: windlass-test/busybox:1
    environment: { A: "{{ vars.password }}", B: "{{ vars.other }}" }
    volumes: ["data:/data"]
volumes: { data: {} }
`,
      'stacks/shop.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: pg\nvars: { other: "@secret(24,hex)!" }\n',
    });
    const archive = async (stack: string) => (await backup(world.ctx, stack, { signal: never })).archive;
    if (isRestored) {
      const result = await world.sim.run(
        planRestore(world.ctx, { stack: 'shop', archive: await world.sim.run(archive('shop')) }, never),
      );
      if (result.kind === 'wait') throw new Error(result.why);
      await world.sim.run(restore(world.ctx, result.plan, { signal: never, backup: world.backup }));
    }
    const before = new Map(world.secrets);
    await run(world, await planned(world, { secrets: 'mint' }), { backUpSource: archive });
    for (const key of ['password', 'other']) {
      expect(world.secrets.get(`stack/shop2 ${key}`)).toMatch(/^minted/);
      expect(world.secrets.get(`stack/shop2 ${key}`)).not.toBe(before.get(`stack/shop ${key}`));
      expect(world.secrets.get(`stack/shop ${key}`)).toBe(before.get(`stack/shop ${key}`));
    }
    expect(world.policies).toMatchObject({ 'stack/shop2 password': '20 hex', 'stack/shop2 other': '24 hex' });
    expect(world.readMount('shop2-web-1', '/data')).toBe('live data');
  });

  it('uses the same secrets in its first boot and afterwards', async () => {
    const world = await deployShop();
    const spec = { apiVersion: 'windlass/v1', kind: 'Stack', vars: { PASSWORD: '@secret(20,hex)!' } };
    const data = { volumes: { data: 'old data' }, secrets: { PASSWORD: 'its secret' } };
    const twice = { boot: { kind: 'double' as const, why: 'its jobs rebuild data' }, restoreJobs: ['say'] };
    const archive = await world.archive('shop', { ...data, change: { spec, ...twice } });
    const passwords = new Map<string, string>();
    const { deps } = world.sim;
    const up = deps.engine.up.bind(deps.engine);
    deps.engine.up = (input) => {
      passwords.set(input.project, String(/"PASSWORD": ?"([^"]*)"/.exec(input.model.text)?.[1]));
      return up(input);
    };
    await run(world, await planned(world, { archive }));
    expect([...passwords.keys()]).toEqual(['shop2-boot1', 'shop2']);
    expect(passwords.get('shop2-boot1')).toMatch(/^minted/);
    expect(passwords.get('shop2')).toBe(passwords.get('shop2-boot1'));
    expect(world.secrets.get('stack/shop2 PASSWORD')).toBe(passwords.get('shop2'));
    expect([...world.secrets.keys()].sort()).toEqual(['stack/shop PASSWORD', 'stack/shop2 PASSWORD']);
    expect([...deps.store.values('secrets-of/').keys()]).toEqual([]);
  });

  it('copies the secrets with `secrets: copy`', async () => {
    const world = await deployShop();
    await run(world, await planned(world, { archive: await archiveOf(world), secrets: 'copy' }));
    expect(world.secrets.get('stack/shop2 PASSWORD')).toBe('its secret');
  });

  it('backs up the live stack once if no archive is given', async () => {
    const world = await deployShop();
    backups.length = 0;
    const plan = await planned(world);
    expect(plan.lines.join('\n')).toMatch(/shop is backed up first/);
    await run(world, plan);
    expect(backups).toEqual(['shop']);
    expect(world.readMount('shop2-web-1', '/data')).toBe('live data');
    await run(world, plan);
    expect(backups).toEqual(['shop']);
  });

  it('leaves no archive pin if its plan has become stale', async () => {
    const world = await deployShop();
    const plan = await planned(world);
    const archiveLive = async (): Promise<string> => {
      world.sim.world.engine.addVolume('shop2_data', { 'com.docker.compose.project': 'shop2' });
      return archiveOf(world);
    };
    await expect(run(world, plan, { backUpSource: archiveLive })).rejects.toMatchObject({ code: 'PLAN_STALE' });
    expect(Object.fromEntries(world.sim.deps.store.values('archive-pin/'))).toEqual({});
  });

  it('has a plan digest that depends on secrets, ports and target', async () => {
    const world = await deployShop();
    const archive = await archiveOf(world);
    const digest = async (request: Partial<CloneRequest>) =>
      computeCloneDigest(await planned(world, { archive, ...request }));
    const all = [{}, { secrets: 'copy' as const }, { target: 'shop3' }, { ports: { web: ['8081:80'] } }];
    const digests = [];
    for (const request of all) digests.push(await digest(request));
    expect(new Set(digests).size).toBe(all.length);
    expect(await digest({})).toBe(digests[0]);
  });

  it('waits on name and port conflicts, an unsupported node or a missing source', async () => {
    const world = await deployShop({
      ...FILES,
      'stacks/shop/compose.yaml': COMPOSE.replace('volumes: [data', 'ports: ["8080:80"]\n    volumes: [data'),
      'stacks/blog/compose.yaml': 'services: { web: { image: windlass-test/busybox:1 } }\n',
    });
    for (const [request, why] of [
      [{ target: 'blog' }, /blog .*deployed stack/],
      [{ target: 'shop' }, /`target`/],
      [{ node: 'edge-1' }, /node edge-1/],
      [{ stack: 'gone' }, /gone is not deployed.*no archive/],
      [{}, /port 8080 of service web/],
    ] as const) {
      const result = await tryPlan(world, request);
      expect(result.kind === 'wait' ? result.why : 'planned').toMatch(why);
    }
    world.sim.world.engine.addVolume('shop2_data', { 'com.docker.compose.project': 'shop2' });
    const result = await tryPlan(world, { ports: { web: ['8081:80'] } });
    expect(result.kind === 'wait' ? result.why : 'planned').toMatch(/volume shop2_data/);
  });

  it('accepts a bare host port only if the service publishes exactly one port', async () => {
    const publishing = (ports: string) => ({
      ...FILES,
      'stacks/shop/compose.yaml': COMPOSE.replace('volumes: [data', `ports: ${ports}\n    volumes: [data`),
    });
    const world = await deployShop(publishing('["127.0.0.1:8080:80"]'));
    await run(world, await planned(world, { ports: { web: ['8081'] } }), { backUpSource: realBackup(world) });
    expect(world.sim.deps.store.applied('shop2')?.desired.services[0]?.ports).toEqual([
      { hostIp: '127.0.0.1', published: 8081, target: 80, protocol: 'tcp' },
    ]);
    expect(
      listRequestProgress(world.sim.deps, 'q1').find((entry) => entry.item === 'beside its archive')?.state,
    ).toContain('ports web: null → ["127.0.0.1:8081:80"]');
    const two = await deployShop(publishing('["127.0.0.1:8080:80", "8443:443"]'));
    const archive = await archiveOf(two);
    for (const request of [{}, { archive }])
      await expect(tryPlan(two, { ...request, ports: { web: ['8081'] } })).rejects.toMatchObject({
        code: 'USAGE',
        data: { service: 'web', port: '8081' },
      });
    const none = await deployShop();
    await expect(tryPlan(none, { ports: { web: ['8081'] } })).rejects.toMatchObject({ code: 'USAGE' });
  });

  it('reports which variables differ from the archive without showing their values', async () => {
    const cloneAndReport = async (secrets: 'copy' | 'mint', vars: Record<string, unknown>) => {
      const world = await deployShop({
        ...FILES,
        'stacks/shop/stack.yaml': `${STACK.trim().slice(0, -1)}, GREETING: hello }\n`,
      });
      await run(world, await planned(world, { secrets, vars }), { backUpSource: realBackup(world) });
      return listRequestProgress(world.sim.deps, 'q1').find((entry) => entry.item === 'beside its archive')?.state;
    };
    expect(await cloneAndReport('copy', {})).toMatch(/none differs$/);
    expect(await cloneAndReport('copy', { EXTRA: 'override', GREETING: 'bonjour' })).toMatch(
      /; 2 differ: var GREETING: changed; var EXTRA: not in the archive$/,
    );
    expect(await cloneAndReport('copy', { PASSWORD: 'in the clear' })).toMatch(/; 1 differ: var PASSWORD: changed$/);
    expect(await cloneAndReport('mint', {})).toMatch(/; 1 differ: var PASSWORD: regenerated$/);
  });

  it('removes a target that fails to start', async () => {
    const world = await deployShop();
    const plan = await planned(world, { archive: await archiveOf(world), secrets: 'copy' });
    world.sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'), 1);
    await expect(run(world, plan)).rejects.toMatchObject({ code: 'COMPOSE_FAILED' });
    expect(world.sim.world.containersOf('shop2')).toEqual([]);
    expect(world.secrets.has('stack/shop2 PASSWORD')).toBe(false);
    expect(world.readMount('shop-web-1', '/data')).toBe('live data');
  });
});

describe('a move', () => {
  const request = { kind: 'Move' as const };

  it('is planned from a request, has a digest and runs only once', async () => {
    const world = await deployShop();
    const asked: Move = {
      apiVersion: 'windlass/v1',
      kind: 'Move',
      stack: 'shop',
      target: 'shop2',
      archive: await archiveOf(world),
      reason: 'a better name',
      expires: '2027-01-01T00:00:00Z',
    };
    const result = await world.sim.run(planRequestOperation(world.ctx, asked, never));
    if (result.kind === 'wait') throw new Error(result.why);
    const { work } = result;
    expect(computeOperationDigest(work)).toMatch(/^[0-9a-f]{64}$/);
    expect([work.operation, getOperationStack(work), listOperationLeases(work)]).toEqual(['move', 'shop2', []]);
    expect(describeOperationChanges(work)[0]).toBe('move shop to shop2');
    const done = await world.sim.run(executeRequestOperation(world.ctx, 'q1', work, { signal: never }));
    expect(await world.sim.run(executeRequestOperation(world.ctx, 'q1', work, { signal: never }))).toBe(done);
    expect(world.readMount('shop2-web-1', '/data')).toBe('old data');
    const later = await world.sim.run(planRequestOperation(world.ctx, { ...asked, target: 'shop3' }, never));
    expect(later.kind === 'wait' ? later.why : 'planned').toMatch(/shop is not deployed$/);
  });

  const named = (name: string) => ({
    ...FILES,
    'stacks/shop/compose.yaml': COMPOSE.replace('volumes: [data', `container_name: ${name}\n    volumes: [data`),
  });
  it.each([false, true])(
    'is rejected before quiescing if container names would collide (from an archive: %s)',
    async (isNamed) => {
      const world = await deployShop(named('the-shop'));
      const archive = isNamed ? { archive: await archiveOf(world) } : {};
      const message = await tryPlan(world, { kind: 'Move', ...archive }).then(
        (result) => (result.kind === 'wait' ? result.why : 'planned'),
        (fault: Fault) => fault.message,
      );
      expect(message).toMatch(/container.name the-shop/);
      expect(message).toMatch(isNamed ? /stack shop\b/ : /remove it from shop/);
      expect(world.sim.world.container('the-shop').state).toBe('running');
    },
  );

  it('differs from a clone, which leaves a container name to its original, also when it is restored', async () => {
    const world = await deployShop(named('the-shop'));
    await run(world, await planned(world, {}), { backUpSource: realBackup(world) });
    expect(world.sim.world.container('shop2-web-1').state).toBe('running');
    expect(world.sim.world.container('the-shop').state).toBe('running');
    const { archive } = await world.sim.run(backup(world.ctx, 'shop2', { signal: never }));
    expect((await world.sim.run(planRestore(world.ctx, { stack: 'shop2', archive }, never))).kind).toBe('plan');
  });

  it('succeeds if the container name depends on the stack name', async () => {
    const world = await deployShop(named('$COMPOSE_PROJECT_NAME-web'));
    await run(world, await planned(world, request), { backUpSource: realBackup(world) });
    expect(world.sim.world.container('shop2-web').state).toBe('running');
  });

  it('uninstalls and holds the source once the target is ready, keeping its volumes', async () => {
    const world = await deployShop();
    const plan = await planned(world, request);
    expect(plan.lines.join('\n')).toMatch(/shop is uninstalled/);
    expect(await run(world, plan)).toMatch(/shop to shop2/);
    expect(world.readMount('shop2-web-1', '/data')).toBe('live data');
    expect(world.secrets.get('stack/shop2 PASSWORD')).toBe('its secret');
    expect(world.sim.world.containersOf('shop')).toEqual([]);
    expect(world.data.get('shop_data')).toBe('live data');
    expect(listOrphanedVolumes(world.sim.deps).map((entry) => entry.volume)).toEqual(['shop_data']);
    expect(world.sim.deps.store.applied('shop')).toBeNull();
    expect(listPhases(world)).toEqual(['pre_move', 'post_move']);
    const snapshot = await world.ctx.reader.read(await world.sim.source.fetch());
    const hold = selectActiveHold(
      snapshot.fleet.stacks.get('shop')!,
      world.sim.deps.store.holds('shop'),
      world.sim.clock.nowMs(),
    );
    expect(hold).toMatchObject({
      kind: 'held',
      because: 'moved',
      reason: expect.stringMatching(/shop2.*`git rm -r stacks\/shop`/),
    });
    expect(listRequestProgress(world.sim.deps, 'q1').find((entry) => entry.item === 'shop')?.state).toMatch(
      /^uninstalled.*orphaned.*`git rm -r stacks\/shop`/,
    );
  });

  it('holds the source even if its declaration is invalid', async () => {
    const world = await deployShop();
    const plan = await planned(world, request);
    world.sim.source.push({ ...FILES, 'stacks/shop/stack.yaml': 'kind: [' });
    await world.sim.run(acceptRevision(world.sim.deps, await world.sim.source.fetch()));
    await run(world, plan, { backUpSource: realBackup(world) });
    world.sim.source.push(FILES);
    const snapshot = await world.ctx.reader.read(await world.sim.source.fetch());
    const hold = selectActiveHold(
      snapshot.fleet.stacks.get('shop')!,
      world.sim.deps.store.holds('shop'),
      world.sim.clock.nowMs(),
    );
    expect(hold).toMatchObject({
      kind: 'held',
      reason: expect.stringMatching(/shop2.*unreadable/),
    });
  });

  it('holds the source even if git becomes unreadable after the switch', async () => {
    const world = await deployShop();
    const plan = await planned(world, request);
    world.sim.source.push({ ...FILES, 'README.md': 'newer than what runs' });
    const tip = await world.sim.source.fetch();
    await world.sim.run(acceptRevision(world.sim.deps, tip));
    const { reader } = world.ctx;
    const read = reader.read.bind(reader);
    reader.read = async (commit) => {
      if (commit === tip && world.sim.deps.state.request.clones.get('q1')?.switchedAtMs !== undefined)
        throw new Fault('GIT_OBJECT_MISSING', 'a tree is not there');
      return read(commit);
    };
    await run(world, plan, { backUpSource: realBackup(world) });
    expect([world.sim.deps.store.applied('shop'), getSourceState(world)]).toEqual([null, 'gone']);
    expect(world.sim.deps.store.holds('shop')).toMatchObject([
      { kind: 'held', because: 'moved', reason: expect.stringMatching(/shop2.*unreadable/) },
    ]);
  });

  it('restarts the source if the target fails to start', async () => {
    const world = await deployShop();
    const plan = await planned(world, request);
    world.sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'), 1);
    await expect(run(world, plan)).rejects.toMatchObject({ code: 'COMPOSE_FAILED' });
    expect(world.readMount('shop-web-1', '/data')).toBe('live data');
    expect(world.sim.deps.store.holds('shop')).toEqual([]);
    expect(listOrphanedVolumes(world.sim.deps)).toEqual([]);
    expect(listQuiesceKeys(world)).toEqual([]);
    expect(listRequestProgress(world.sim.deps, 'q1').find((entry) => entry.item === 'shop')?.state).toMatch(
      /^restarted/,
    );
  });

  it.each([false, true])(
    'keeps the source stopped from its backup until the target is ready (from an archive: %s)',
    async (isNamed) => {
      const world = await deployShop();
      const plan = await planned(world, { ...request, ...(isNamed ? { archive: await archiveOf(world) } : {}) });
      expect(plan.lines.join('\n')).toMatch(
        isNamed ? /shop is stopped .*requested archive/ : /volume shop_data is moved/,
      );
      const seen: string[] = [];
      const { engine: runtime, payloads } = world.sim.deps;
      const up = runtime.up.bind(runtime);
      runtime.up = (input) => {
        seen.push(`${input.project} beside ${getSourceState(world)}`);
        return up(input);
      };
      const read = payloads!.read.bind(payloads);
      payloads!.read = (...args) => {
        seen.push(`read of ${getSourceState(world)}`);
        return read(...args);
      };
      await run(world, plan, { backUpSource: realBackup(world) });
      expect(seen).toEqual([...(isNamed ? [] : ['read of exited']), 'shop2 beside exited']);
      expect(listQuiesceKeys(world)).toEqual([]);
      expect(world.sim.world.containersOf('shop')).toEqual([]);
    },
  );

  const PUBLISHED = {
    ...FILES,
    'stacks/shop/compose.yaml': COMPOSE.replace('volumes: [data', 'ports: ["8080:80"]\n    volumes: [data'),
  };
  const portsOf = (world: RestoreWorld, name: string): readonly number[] =>
    world.sim.world.container(name).spec.ports.map((port) => port.published);

  it.each(sweep([false, true], everyNth(2)))(
    'reuses the ports of the stopped source (from an archive: %s)',
    async (isNamed) => {
      const world = await deployShop(PUBLISHED);
      // The target sorts after the source, so it cannot win the port by evaluation order.
      const asked = { ...request, target: 'zoo', ...(isNamed ? { archive: await archiveOf(world) } : {}) };
      const beside = await tryPlan(world, { ...asked, kind: 'Clone' }).then(JSON.stringify, String);
      expect(beside).toMatch(isNamed ? /zoo .*port 8080/ : /port 8080 of service web/);
      const { engine: runtime } = world.sim.deps;
      const up = runtime.up.bind(runtime);
      const meanwhile: string[] = [];
      runtime.up = async (input) => {
        const done = await up(input);
        const { store } = world.sim.deps;
        // Suspending the source must not hide the move's hold.
        for (const isSuspended of [false, true]) {
          if (isSuspended)
            store.putHold('shop', { kind: 'suspended', reason: '', sinceMs: 0, untilMs: 0, service: '' });
          const [source] = (await createPlan(new OperationContext(world.sim.deps), ['shop'])).evaluations;
          meanwhile.push(`${input.project} beside shop ${source?.kind}`);
        }
        store.deleteHold('shop', 'suspended', '');
        return done;
      };
      await run(world, await planned(world, asked), { backUpSource: realBackup(world) });
      expect(meanwhile).toEqual(['zoo beside shop evaluated', 'zoo beside shop evaluated']);
      expect([portsOf(world, 'zoo-web-1'), world.sim.world.container('zoo-web-1').state]).toEqual([[8080], 'running']);
      expect(world.sim.world.containersOf('shop')).toEqual([]);
      // Git still declares the held source. It must not claim the port, whether or not the target is running.
      const cliCtx = new OperationContext(world.sim.deps);
      const before = await world.sim.run(createPlan(cliCtx));
      expect(before.evaluations.map(({ kind, name }) => `${name} ${kind}`)).toEqual(['shop evaluated']);
      expect([...before.held.keys()]).toEqual(['shop']);
      world.sim.source.push({
        ...PUBLISHED,
        'stacks/zoo/compose.yaml': PUBLISHED['stacks/shop/compose.yaml'],
        'stacks/zoo/stack.yaml': STACK,
      });
      for (const isUp of [true, false]) {
        if (!isUp) world.sim.world.stop('zoo-web-1');
        const { evaluations } = await world.sim.run(createPlan(cliCtx));
        expect(evaluations.map(({ kind, name }) => `${name} ${kind}`).sort()).toEqual([
          'shop evaluated',
          'zoo evaluated',
        ]);
      }
      world.sim.deps.store.deleteHold('shop', 'held', '');
      world.sim.world.start('zoo-web-1');
      const resumed = (await world.sim.run(createPlan(cliCtx, ['shop']))).evaluations[0];
      expect(resumed?.kind === 'refused' ? resumed.fault.code : resumed?.kind).toBe('PORT_TAKEN');
    },
  );

  it('of a clone keeps the ports that the clone was given', async () => {
    const world = await deployShop(PUBLISHED);
    const archiveLive = realBackup(world);
    await run(world, await planned(world, { ports: { web: ['8081:80'] } }), { backUpSource: archiveLive });
    const asked = { ...request, stack: 'shop2', target: 'shop3' };
    await run(world, await planned(world, asked), { backUpSource: archiveLive, id: 'q2' });
    expect([portsOf(world, 'shop3-web-1'), portsOf(world, 'shop-web-1')]).toEqual([[8081], [8080]]);
    expect(world.sim.world.containersOf('shop2')).toEqual([]);
  });

  it('returns the ports to the source if the target fails', async () => {
    const world = await deployShop(PUBLISHED);
    const plan = await planned(world, request);
    const { engine: runtime } = world.sim.deps;
    const seen: string[] = [];
    const up = runtime.up.bind(runtime);
    runtime.up = async (input) => {
      const done = await up(input);
      if (input.project !== 'shop2') return done;
      seen.push(`${world.sim.world.container('shop2-web-1').state} on ${portsOf(world, 'shop2-web-1')}`);
      throw new Fault('COMPOSE_FAILED', 'it came, and then not');
    };
    await expect(run(world, plan, { backUpSource: realBackup(world) })).rejects.toMatchObject({
      code: 'COMPOSE_FAILED',
    });
    expect(seen[0]).toBe('running on 8080');
    expect(world.sim.world.containersOf('shop2')).toEqual([]);
    expect([getSourceState(world), portsOf(world, 'shop-web-1'), listQuiesceKeys(world)]).toEqual([
      'running',
      [8080],
      [],
    ]);
  });

  it('copies all volumes, even for an app that normally backs up only a dump', async () => {
    const world = await deployShop({
      'apps/pg/app.yaml': 'apiVersion: windlass/v1\nkind: App\nversion: "1"\n',
      'apps/pg/compose.yaml': `services:
  web:
    image: windlass-test/busybox:1
    volumes: ["data:/data", "dump:/dump"]
volumes: { data: {}, dump: {} }
`,
      'apps/pg/backup.yaml': `apiVersion: windlass/v1
kind: Backup
quiesce: { web: none }
volumes: { include: [dump] }
`,
      'stacks/shop.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: pg\n',
    });
    await run(world, await planned(world, request), { backUpSource: realBackup(world) });
    expect(world.readMount('shop2-web-1', '/data')).toBe('live data');
  });

  it('reinstates the previous hold on the source if the target fails', async () => {
    const world = await deployShop();
    const plan = await planned(world, request);
    const hold = { kind: 'held' as const, reason: 'not now', sinceMs: 1, untilMs: 0, service: '' };
    world.sim.deps.store.putHold('shop', hold);
    world.sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'), 1);
    await expect(run(world, plan, { backUpSource: realBackup(world) })).rejects.toMatchObject({
      code: 'COMPOSE_FAILED',
    });
    expect(getSourceState(world)).toBe('running');
    expect(world.sim.deps.store.holds('shop')).toEqual([hold]);
    expect(listQuiesceKeys(world)).toEqual([]);
  });

  it.each(
    sweep(
      [
        ['recorded', 'running'],
        ['not recorded', 'running'],
        ['recorded', 'restarting'],
        ['recorded', 'exited'],
        ['not recorded', 'exited'],
      ] as const,
      everyNth(3),
    ),
  )('repeats the backup on resume if the source restarted (first archive %s, source %s)', async (which, state) => {
    const world = await deployShop({ ...FILES, 'stacks/shop/stack.yaml': STACK });
    const plan = await planned(world, request);
    const unreachable = new Fault('ENGINE_UNREACHABLE', 'it restarts');
    const isRecorded = which === 'recorded';
    if (isRecorded) world.sim.world.failNext('up', unreachable, 1);
    const backups: string[] = [];
    const archiveLive = async (stack: string, move?: string) => {
      backups.push(await realBackup(world)(stack, move));
      if (!isRecorded && backups.length === 1) throw unreachable;
      return backups.at(-1) ?? '';
    };
    await expect(run(world, plan, { backUpSource: archiveLive })).rejects.toMatchObject({
      code: 'ENGINE_UNREACHABLE',
    });
    expect([getSourceState(world), listQuiesceKeys(world).length, backups.length]).toEqual(['exited', 2, 1]);
    expect(world.sim.deps.state.request.clones.get('q1')?.archive).toBe(isRecorded ? backups[0] : null);
    await world.sim.clock.advance(1_000);
    world.sim.world.start('shop-web-1');
    world.sim.world.container('shop-web-1').state = state;
    world.data.set('shop_data', 'written since');
    await run(world, plan, { backUpSource: archiveLive });
    expect(world.readMount('shop2-web-1', '/data')).toBe('written since');
    expect(backups[1]).not.toBe(backups[0]);
    expect([listQuiesceKeys(world), world.sim.world.containersOf('shop')]).toEqual([[], []]);
  });

  it('repeats the backup if the source restarts during it, up to three attempts', async () => {
    for (const restarts of [1, 9]) {
      const world = await deployShop({ ...FILES, 'stacks/shop/stack.yaml': STACK });
      const plan = await planned(world, request);
      let starts = 0;
      const archiveLive = async (stack: string, move?: string) => {
        const archive = await realBackup(world)(stack, move);
        if (starts++ < restarts) {
          await world.sim.clock.sleep(1_000);
          world.sim.world.start('shop-web-1');
          world.sim.world.container('shop-web-1').state = 'exited';
          world.data.set('shop_data', 'written since');
        }
        return archive;
      };
      const moving = run(world, plan, { backUpSource: archiveLive });
      if (restarts === 1) {
        await moving;
        expect([starts, world.readMount('shop2-web-1', '/data')]).toEqual([2, 'written since']);
      } else {
        await expect(moving).rejects.toMatchObject({ code: 'PAYLOAD_CHANGED' });
        expect([starts, getSourceState(world), listQuiesceKeys(world)]).toEqual([3, 'running', []]);
        expect(world.sim.world.containersOf('shop2')).toEqual([]);
      }
    }
  });

  it('blocks `resume` and backups of its source until the request has ended', async () => {
    const world = await deployShop({ ...FILES, 'stacks/shop/stack.yaml': STACK });
    const plan = await planned(world, request);
    world.sim.world.failNext('up', new Fault('ENGINE_UNREACHABLE', 'it restarts'), 1);
    await expect(run(world, plan, { backUpSource: realBackup(world) })).rejects.toMatchObject({
      code: 'ENGINE_UNREACHABLE',
    });
    const { deps } = world.sim;
    // A regular backup could be mistaken for the move's backup, which must include all volumes.
    await expect(world.sim.run(realBackup(world)('shop'))).rejects.toMatchObject({ code: 'LOCK_HELD' });
    const withRequestState = (state: string) =>
      new OperationContext({ ...deps, trust: { ledger: { snapshot: () => ({ state }) } } } as unknown as Dependencies);
    for (const cliCtx of [withRequestState('executing'), new OperationContext(deps)])
      expect(() => liftHolds(cliCtx, 'shop')).toThrow(/request q1/);
    expect([deps.store.holds('shop').length, listQuiescedStacks(world.ctx.deps)]).toEqual([1, []]);
    expect(liftHolds(withRequestState('indeterminate'), 'shop')).toHaveLength(1);
    expect([deps.store.holds('shop').length, listQuiescedStacks(world.ctx.deps)]).toEqual([0, ['shop']]);
    await world.sim.run(unquiesceStack(world.ctx, 'shop', { signal: never }));
    expect([getSourceState(world), listQuiesceKeys(world)]).toEqual(['running', []]);
    // While no container is quiesced, only the request intent shows that a move is running.
    deps.store.putValue('request-intent/q1', { operation: 'move', plan });
    for (const cliCtx of [withRequestState('claimed'), withRequestState('executing'), new OperationContext(deps)])
      expect(() => liftHolds(cliCtx, 'shop')).toThrow(/request q1/);
    // An intent that was never claimed blocks nothing.
    expect(liftHolds(withRequestState('scheduled'), 'shop')).toEqual([]);
    expect(liftHolds(withRequestState('executing'), 'shop2')).toEqual([]);
  });

  it('reports a source that fails to restart, and leaves it recorded as quiesced if nothing heals it', async () => {
    const world = await deployShop({ ...FILES, 'stacks/shop/stack.yaml': `${STACK}drift: warn\n` });
    const plan = await planned(world, request);
    world.sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'), 1);
    world.sim.world.failNext('start', new Fault('ENGINE_REFUSED', 'not now'), 1);
    await expect(run(world, plan, { backUpSource: realBackup(world) })).rejects.toMatchObject({
      code: 'COMPOSE_FAILED',
    });
    expect(getSourceState(world)).toBe('exited');
    expect(listRequestProgress(world.sim.deps, 'q1').find((entry) => entry.item === 'shop')?.state).toMatch(
      /cannot be started again.*not now/,
    );
    expect(listQuiescedStacks(world.ctx.deps)).toEqual(['shop']);
    await world.sim.run(unquiesceStack(world.ctx, 'shop', { signal: never }));
    expect(getSourceState(world)).toBe('running');
  });

  it('waits if another stack integrates the source or the node is unsupported', async () => {
    const app = 'apiVersion: windlass/v1\nkind: App\nversion: "1"\n';
    const world = await deployShop({
      'apps/pg/app.yaml': `${app}provides: { sql: { host: "{{ stack.name }}" } }\n`,
      'apps/pg/compose.yaml': 'services: { pg: { image: windlass-test/busybox:1 } }\n',
      'apps/site/app.yaml': `${app}plugs: { db: { interface: sql } }\n`,
      'apps/site/compose.yaml':
        'services: { s: { image: windlass-test/busybox:1, environment: { H: "{{ plugs.db.host }}" } } }\n',
      'stacks/shop.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: pg\n',
      'stacks/site.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: site\nintegrate: { db: shop }\n',
    });
    const result = await tryPlan(world, request);
    expect(result.kind === 'wait' ? result.why : 'planned').toMatch(/site integrates shop/);
    const other = await tryPlan(world, { ...request, node: 'edge-1' });
    expect(other.kind === 'wait' ? other.why : 'planned').toMatch(/move to node edge-1/);
  });
});

describe('data that is not archived', () => {
  const mounting = (mount: string) =>
    deployShop({
      ...FILES,
      'stacks/shop/compose.yaml': COMPOSE.replace('[data:/data]', `[data:/data, "${mount}"]`),
    });
  const waits = { kind: 'wait', why: expect.stringMatching(/^\/srv\/pg .*shop-web-1/) };

  it('blocks a clone while the original is running', async () => {
    const world = await mounting('/srv/pg:/pg');
    const archive = await archiveOf(world);
    expect([await tryPlan(world, {}), await tryPlan(world, { archive })]).toEqual([waits, waits]);
    expect((await tryPlan(world, { kind: 'Move', archive })).kind).toBe('plan');
    world.sim.world.stop('shop-web-1');
    expect((await tryPlan(world, { archive })).kind).toBe('plan');
  });

  it('in a provider is shared with a clone only on explicit request', async () => {
    const world = await deployShop({
      ...pluggedApp('db'),
      ...pluggedApp('site', { more: 'plugs: { db: { interface: it } }' }),
      'stacks/pg.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: db\n',
      'stacks/shop.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: site\nintegrate: { db: pg }\n',
    });
    expect(await tryPlan(world, {})).toMatchObject({ why: expect.stringContaining('--integrate db=ITS-CLONE') });
    expect((await tryPlan(world, { integrate: { db: 'pg' } })).kind).toBe('plan');
  });

  it('blocks a first boot while the live stack is running', async () => {
    const world = await mounting('/srv/pg:/pg');
    const planBoot = async (kind: 'single' | 'double') => {
      const content = { volumes: { data: 'old' }, secrets: { PASSWORD: 'its secret' } };
      const archive = await world.archive('shop', { ...content, change: { boot: { kind, why: 'so' } } });
      return world.sim.run(planRestore(world.ctx, { stack: 'shop', archive }, never));
    };
    expect([await planBoot('double'), (await planBoot('single')).kind]).toEqual([waits, 'plan']);
  });

  it.each(['/srv/media:/media:ro', '/var/run/docker.sock:/var/run/docker.sock'])(
    'may be shared as %s',
    async (mount) => {
      expect((await tryPlan(await mounting(mount), {})).kind).toBe('plan');
    },
  );
});

// Tests group recovery on the simulator: ordering, renames, partial failures and new hosts.
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { generateX25519Identity } from 'age-encryption';
import { describe, expect, it } from 'vitest';
import { type EmbeddedVault, openVault } from '../../../src/adapters/vault/embedded.ts';
import { openAgeIdentity } from '../../../src/adapters/vault/identity.ts';
import { encodeGroup } from '../../../src/core/archive/manifest.ts';
import { Fault } from '../../../src/core/fault.ts';
import type { Recover } from '../../../src/core/spec/kinds/request.ts';
import { loadDeployedSubject } from '../../../src/operations/hooks/load-revision.ts';
import {
  computeOperationDigest,
  describeOperationChanges,
  executeRequestOperation,
  listOperationLeases,
  planRequestOperation,
} from '../../../src/operations/requests/request-operation.ts';
import { computeRecoverDigest } from '../../../src/operations/restore/recover/plan-recover.ts';
import { recover } from '../../../src/operations/restore/recover/recover.ts';
import type { RecoverPlan } from '../../../src/state/records/recover.ts';
import { getOperationStack, listRecoverSteps } from '../../../src/state/request-subjects.ts';
import { listUnfinishedRestores } from '../../../src/state/unfinished-restores.ts';
import { pluggedApp } from '../../sim/plugged-app.ts';
import { CrashingProcess, faultOf, never, RestoreWorld } from '../../sim/restore-world.ts';
import {
  APPS,
  container,
  deployShop,
  listHoldReasons,
  planned,
  run,
  STACKS,
  service,
  worlds,
} from './recover-fixture.ts';

const environmentOf = async (world: RestoreWorld, stack: string): Promise<Record<string, string>> => {
  const subject = await world.sim.run(loadDeployedSubject(world.ctx, world.sim.deps.store.applied(stack)!, never));
  return JSON.parse((await subject.resolved.model(never)).text).services[service(stack)].environment;
};
const statesOf = (world: RestoreWorld) =>
  Object.fromEntries(
    Object.entries(world.sim.deps.state.request.recoveries.get('q1')?.outcomes ?? {}).map(([name, { state }]) => [
      name,
      state,
    ]),
  );

describe('a recovery', () => {
  it('checks free space for all stacks together', async () => {
    const { world, archive } = await deployShop();
    for (const [freeBytes, code] of [
      [39, 'PAYLOAD_NO_SPACE'],
      [40, null],
    ] as const) {
      world.disks.volumes = { id: 'a', path: '/a', freeBytes };
      const work = planned(world, { archive });
      if (code === null) expect((await work).archive).toBe(archive);
      else expect((await faultOf(work)).code).toBe(code);
    }
  });

  it('has a deterministic plan that is computed without side effects', async () => {
    const { world, archive, old } = await deployShop();
    const process = new CrashingProcess();
    world.restart(process);
    const plan = await planned(world, { archive });
    expect(process.callLog.filter((call) => !/putResolved|putValue/.test(call))).toEqual([]);
    expect(plan.lines[0]).toMatch(/recover 4 stacks from .*: mail, pg; then api; then site/);
    expect(plan.lines.join('\n')).toMatch(/api: volume api_data .* is replaced/);
    for (const secret of Object.values(old)) expect(JSON.stringify(plan)).not.toContain(secret);
    expect(JSON.parse(JSON.stringify(plan))).toEqual(plan);
    expect(computeRecoverDigest(await planned(world, { archive }))).toBe(computeRecoverDigest(plan));
    expect(computeRecoverDigest(await planned(world, { archive, safety: 'none' }))).not.toBe(
      computeRecoverDigest(plan),
    );
  });

  it('restores the stacks in order with their archived secrets and reports each outcome', async () => {
    const { world, archive, old } = await deployShop();
    const plan = await planned(world, { archive });
    const summary = await run(world, plan);
    expect(summary).toMatch(/^mail: done .*; pg: done .*; api: done .*; site: done/);
    for (const stack of STACKS) {
      expect(world.readMount(container(stack), '/data')).toBe(`old ${stack}`);
      expect((await environmentOf(world, stack))['SECRET']).toBe(old[stack]);
      expect(world.sim.deps.state.request.restores.get(`q1-${stack}`)?.phase).toBe('done');
      expect(listHoldReasons(world, stack)).toEqual([expect.stringMatching(/^restored from archive/)]);
    }
    expect(await environmentOf(world, 'api')).toMatchObject({ HOST: 'pg', PASSWORD: old['pg'] });
    expect(world.safety).toEqual(['mail', 'pg', 'api', 'site']);
    // A second call has nothing left to do.
    world.sim.world.clearCalls();
    expect(await run(world, plan)).toBe(summary);
    expect(world.sim.world.mutatingCalls()).toEqual([]);
  });

  it('creates renamed stacks that integrate each other alongside the originals', async () => {
    const { world, archive, old } = await deployShop();
    const rename = { pg: 'pg2', api: 'api2', site: 'site2' };
    await run(world, await planned(world, { archive, stacks: ['pg', 'api', 'site'], rename }));
    for (const stack of ['pg', 'api', 'site']) {
      expect(world.readMount(container(`${stack}2`), '/data')).toBe(`old ${stack}`);
      expect(world.readMount(container(stack), '/data')).toBe(`new ${stack}`);
      expect(world.secrets.get(`stack/${stack} secret`)).toBe(`new ${stack}`);
    }
    expect(await environmentOf(world, 'api2')).toMatchObject({ HOST: 'pg2', PASSWORD: old['pg'] });
    expect(world.safety).toEqual([]);
    // A consumer stays readable without its provider's synthetic commit.
    world.sim.deps.store.deleteValue(`restored/${world.sim.deps.store.applied('pg2')!.revision}`);
    world.restart();
    expect(await environmentOf(world, 'api2')).toMatchObject({ HOST: 'pg2' });
  });

  it('waits on port conflicts until the request overrides the ports', async () => {
    const publishing = (app: string, port: number) =>
      pluggedApp(app, { service: `    ports: ["127.0.0.1:${port}:80"]\n` });
    const files: Record<string, string> = {
      ...APPS,
      ...publishing('pg', 8080),
      ...publishing('site', 8090),
      'stacks/site.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: site\ngroup: shop\n',
    };
    delete files['stacks/mail.yaml'];
    const { world, archive } = await deployShop(files, ['pg', 'site']);
    const request: Recover = {
      apiVersion: 'windlass/v1',
      kind: 'Recover',
      stacks: ['pg', 'site'],
      archive,
      rename: { pg: 'pg2', site: 'site2' },
      reason: 'a look at it',
      expires: '2027-01-01T00:00:00Z',
    };
    const tryPlan = (ports: NonNullable<Recover['ports']>) =>
      world.sim.run(planRequestOperation(world.ctx, { ...request, ports }, never));
    expect(await tryPlan({ pg: { pg: ['8081'] } })).toEqual({
      kind: 'wait',
      code: 'PORT_TAKEN',
      why: expect.stringMatching(/site2 .*8090\/tcp.*container site-site-1.*--port site\.site=PORT/),
    });
    expect(await tryPlan({ pg: { pg: ['8081'] }, site: { site: ['8081'] } })).toEqual({
      kind: 'wait',
      code: 'PORT_TAKEN',
      why: expect.stringMatching(/site2 .*8081\/tcp.*stack pg2.*--port site\.site=PORT/),
    });
    // A quiesced stack releases its port only until its backup ends.
    const { deps } = world.sim;
    deps.store.putValue('quiesced/site', [{ id: world.sim.world.container('site-site-1').id, how: 'stop' }]);
    world.sim.world.stop('site-site-1');
    expect(await tryPlan({ pg: { pg: ['8081'] } })).toEqual({
      kind: 'wait',
      code: 'PORT_TAKEN',
      why: expect.stringMatching(/site2 .*8090\/tcp.*stack site\b.*backup.*--port/),
    });
    deps.store.deleteValue('quiesced/site');
    world.sim.world.start('site-site-1');
    const result = await tryPlan({ pg: { pg: ['8081'] }, site: { site: ['8091:80'] } });
    if (result.kind === 'wait') throw new Error(result.why);
    await world.sim.run(executeRequestOperation(world.ctx, 'q1', result.work, { signal: never }));
    const portsOf = (stack: string) => world.sim.deps.store.applied(stack)?.desired.services[0]?.ports;
    expect(portsOf('pg2')).toEqual([{ hostIp: '127.0.0.1', published: 8081, target: 80, protocol: 'tcp' }]);
    expect(portsOf('site2')).toEqual([{ hostIp: '', published: 8091, target: 80, protocol: 'tcp' }]);
    for (const stack of ['pg', 'site']) {
      expect(world.readMount(container(`${stack}2`), '/data')).toBe(`old ${stack}`);
      expect(world.readMount(container(stack), '/data')).toBe(`new ${stack}`);
    }
  });

  it('points a consumer restored in place at its renamed provider', async () => {
    const { world, archive } = await deployShop();
    await run(world, await planned(world, { archive, stacks: ['pg', 'api'], rename: { pg: 'pg2' } }));
    expect(await environmentOf(world, 'api')).toMatchObject({ HOST: 'pg2' });
    expect(world.readMount('pg-pg-1', '/data')).toBe('new pg');
  });

  it('leaves skipped plugs unconnected, and needs a provider that is not skipped', async () => {
    const { world, archive } = await deployShop();
    world.sim.source.push({ 'stacks/api.yaml': null, 'stacks/pg.yaml': null, 'stacks/site.yaml': null });
    for (const stack of ['api', 'pg', 'site']) world.sim.deps.store.deleteApplied(stack);
    const wanted = { archive, stacks: ['site'], rename: { site: 'site2' } };
    expect(await faultOf(planned(world, wanted))).toMatchObject({
      code: 'NOT_FOUND',
      data: { plug: 'backend', provider: 'api' },
    });
    const plan = await planned(world, { ...wanted, skipIntegration: ['backend'] });
    await run(world, plan);
    expect(world.readMount('site2-site-1', '/data')).toBe('old site');
  });

  it('treats a single stack archive as a group of one', async () => {
    const { world, members } = await deployShop();
    const archive = members.find((member) => member.stack === 'mail')!.archive;
    await run(world, await planned(world, { archive, stacks: ['mail'] }));
    expect(world.readMount('mail-pg-1', '/data')).toBe('old mail');
    expect((await faultOf(planned(world, { archive, stacks: ['pg'] }))).code).toBe('NOT_FOUND');
  });

  it('rejects a damaged member or an untrusted group during planning', async () => {
    const { world, archive, members } = await deployShop();
    const { readFileSync, writeFileSync } = await import('node:fs');
    const { bytes } = await world.archives.manifest(members[2]!.archive);
    const { digest } = JSON.parse(Buffer.from(bytes).toString()).payloads[0].blob;
    const path = join(world.sim.dir, 'archives/blobs/sha256', digest.slice(0, 2), digest);
    const whole = readFileSync(path);
    writeFileSync(path, 'x');
    expect((await faultOf(planned(world, { archive }))).code).toBe('ARCHIVE_DAMAGED');
    writeFileSync(path, whole);
    const group = encodeGroup({
      format: 'windlass-group',
      version: 1,
      madeAtMs: 1,
      group: 'evil',
      members,
      edges: [],
      windlass: '',
    });
    const unsigned = await world.archives.putManifest(group.bytes, 'mine\n');
    expect((await faultOf(planned(world, { archive: unsigned }))).code).toBe('ARCHIVE_UNTRUSTED');
  });

  it('works on a new host without state, commits or secrets', async () => {
    const { world, archive, old } = await deployShop();
    const bare = new RestoreWorld(2);
    worlds.push(bare);
    cpSync(join(world.sim.dir, 'archives'), join(bare.sim.dir, 'archives'), { recursive: true });
    bare.restart();
    await run(bare, await planned(bare, { archive }));
    for (const stack of STACKS) {
      expect(bare.readMount(container(stack), '/data')).toBe(`old ${stack}`);
      expect(bare.secrets.get(`stack/${stack} secret`)).toBe(old[stack]);
    }
    expect(await environmentOf(bare, 'api')).toMatchObject({ HOST: 'pg', PASSWORD: old['pg'] });
  });
});

describe('the order of a recovery', () => {
  const listOrder = (plan: RecoverPlan) => listRecoverSteps(plan).map(({ target }) => target);
  const createNewHost = (world: RestoreWorld): RestoreWorld => {
    const bare = new RestoreWorld(2);
    worlds.push(bare);
    cpSync(join(world.sim.dir, 'archives'), join(bare.sim.dir, 'archives'), { recursive: true });
    bare.restart();
    return bare;
  };

  it('follows the archived dependsOn on a new host, under the new names', async () => {
    const { world, archive } = await deployShop(APPS, STACKS, { mail: { dependsOn: ['api', 'elsewhere'] } });
    const bare = createNewHost(world);
    const plan = await planned(bare, { archive, rename: { api: 'api2' } });
    expect(await run(bare, plan)).toMatch(/^pg: done .*; api2: done .*; mail: done .*; site: done/);
  });

  it('blocks a stack whose dependsOn in git was not recovered', async () => {
    const files = { ...APPS, 'stacks/mail.yaml': `${APPS['stacks/mail.yaml']}dependsOn: [pg]\n` };
    const { world, archive } = await deployShop(files);
    const plan = await planned(world, { archive, stacks: ['mail', 'pg'] });
    world.sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'), 1);
    expect((await faultOf(run(world, plan))).code).toBe('RESTORE_FAILED');
    expect(statesOf(world)).toEqual({ pg: 'failed', mail: 'blocked' });
    expect(world.readMount('mail-pg-1', '/data')).toBe('new mail');
  });

  it('drops a dependsOn that contradicts an integration', async () => {
    const { world, archive } = await deployShop(APPS, STACKS, { pg: { dependsOn: ['site'] } });
    expect(listOrder(await planned(world, { archive }))).toEqual(['mail', 'pg', 'api', 'site']);
  });

  it('puts the creator of an external network first', async () => {
    const joining = (name: string, external: boolean): Record<string, string> => {
      const app = pluggedApp(name, { service: '    networks: [shared]\n' });
      app[`apps/${name}/compose.yaml`] += `networks: { shared: { name: shared, external: ${external} } }\n`;
      return { ...app, [`stacks/${name}.yaml`]: `apiVersion: windlass/v1\nkind: Stack\napp: ${name}\n` };
    };
    const stacks = ['mail', 'proxy'];
    const files = { ...joining('mail', true), ...joining('proxy', false) };
    // This orders only the first deploy: the archive omits it, and the new host has no commits.
    files['stacks/mail.yaml'] += 'dependsOn: [proxy]\n';
    const { world, archive } = await deployShop(files, stacks, { mail: {} });
    const bare = createNewHost(world);
    expect(await run(bare, await planned(bare, { archive, stacks }))).toMatch(/^proxy: done .*; mail: done/);
  });

  it('does not change the digest, and a stored plan without a schedule runs by its layers', async () => {
    const { world, archive } = await deployShop(APPS, STACKS, { mail: { dependsOn: ['site'] } });
    const plan = await planned(world, { archive });
    const { schedule: _schedule, ...older } = plan;
    expect(listOrder(plan)).toEqual(['pg', 'api', 'site', 'mail']);
    expect(listOrder(older)).toEqual(['mail', 'pg', 'api', 'site']);
    expect(computeRecoverDigest(older)).toBe(computeRecoverDigest(plan));
  });
});

describe('a recover request', () => {
  it('waits while the vault key is wrong and runs once it is corrected', async () => {
    const { world, archive, old } = await deployShop(APPS, ['pg']);
    const bare = new RestoreWorld(2);
    worlds.push(bare);
    cpSync(join(world.sim.dir, 'archives'), join(bare.sim.dir, 'archives'), { recursive: true });
    const vaults: EmbeddedVault[] = [];
    const withKey = (key: string): EmbeddedVault => {
      const redactor = { add() {} };
      const { dir: directory, clock } = bare.sim;
      const vault = openVault({ directory, clock, redactor, identity: openAgeIdentity({ directory, key, redactor }) });
      vaults.push(vault);
      bare.vault = () => vault;
      bare.restart();
      return vault;
    };
    const [first, second] = [await generateX25519Identity(), await generateX25519Identity()];
    await withKey(first).put('of-before', 'fleet', 'something');
    withKey(second);
    const request: Recover = {
      apiVersion: 'windlass/v1',
      kind: 'Recover',
      stacks: ['pg'],
      archive,
      reason: 'a new machine',
      expires: '2027-01-01T00:00:00Z',
    };
    const waits = await bare.sim.run(planRequestOperation(bare.ctx, request, never));
    expect(waits).toEqual({
      kind: 'wait',
      code: 'VAULT_KEY_WRONG',
      why: expect.stringMatching(/age1\w+.*WINDLASS_AGE_KEY.*age1\w+/),
    });
    const vault = withKey(first);
    const result = await bare.sim.run(planRequestOperation(bare.ctx, request, never));
    if (result.kind === 'wait') throw new Error(result.why);
    await bare.sim.run(executeRequestOperation(bare.ctx, 'q1', result.work, { signal: never }));
    expect(bare.readMount('pg-pg-1', '/data')).toBe('old pg');
    expect(await vault.find('secret', ['stack/pg'])).toBe(old['pg']);
    for (const opened of vaults) opened.close();
  });

  it('leaves the leases to each restore and describes its plan', async () => {
    const { world, archive } = await deployShop();
    const request: Recover = {
      apiVersion: 'windlass/v1',
      kind: 'Recover',
      stacks: ['api', 'pg'],
      archive,
      rename: { api: 'api2' },
      reason: 'a look at the data of before',
      expires: '2027-01-01T00:00:00Z',
    };
    const result = await world.sim.run(planRequestOperation(world.ctx, request, never));
    if (result.kind === 'wait') throw new Error(result.why);
    const { work } = result;
    expect([work.operation, getOperationStack(work), listOperationLeases(work)]).toEqual(['recover', 'pg', []]);
    expect(computeOperationDigest(work)).toMatch(/^[0-9a-f]{64}$/);
    expect(describeOperationChanges(work)[0]).toMatch(/^recover 2 stacks from [0-9a-f]{12}: pg; then api2$/);
    // A conflict leaves the request pending, so its approvals are not consumed.
    const conflicting = await world.sim.run(
      planRequestOperation(world.ctx, { ...request, rename: { api: 'pg' } }, never),
    );
    expect(conflicting).toMatchObject({ kind: 'wait', why: expect.stringMatching(/both be recovered as pg/) });
  });
});

describe('a partly failed recovery', () => {
  it('rolls back the failed stack, blocks only its consumers and reports every outcome', async () => {
    const { world, archive } = await deployShop();
    const plan = await planned(world, { archive });
    const { deps } = world.sim;
    deps.store.putHold('site', { kind: 'held', reason: 'by hand', sinceMs: 1, untilMs: 0, service: '' });
    const safety = world.backup;
    const backup = async (stack: string) => {
      if (stack === 'api') world.sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'), 1);
      return safety(stack);
    };
    const work = () => world.sim.run(recover(world.ctx, plan, { signal: never, backup, id: 'q1' }));
    const fault = await faultOf(work());
    expect(fault.code).toBe('RESTORE_FAILED');
    expect(fault.message).toMatch(/mail: done .*; pg: done .*; api: failed \(no; .*\); site: blocked \(.*api/);
    expect(statesOf(world)).toEqual({ mail: 'done', pg: 'done', api: 'failed', site: 'blocked' });
    expect(world.readMount('pg-pg-1', '/data')).toBe('old pg');
    expect(world.readMount('mail-pg-1', '/data')).toBe('old mail');
    expect(world.readMount('api-api-1', '/data')).toBe('new api');
    expect(world.readMount('site-site-1', '/data')).toBe('new site');
    expect(listHoldReasons(world, 'api')).toEqual([]);
    expect(listHoldReasons(world, 'site')).toEqual(['by hand']);
    // A finished recovery is not run again.
    world.sim.world.clearCalls();
    expect((await faultOf(work())).message).toBe(fault.message);
    expect(world.sim.world.mutatingCalls()).toEqual([]);
  });

  it('keeps a stack held while its rollback is incomplete', async () => {
    const { world, archive } = await deployShop(APPS, ['pg']);
    const plan = await planned(world, { archive, stacks: ['pg'] });
    world.sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'), 1);
    world.process.onMutation = (name) => {
      if (name === 'payloads.renameData' && listUnfinishedRestores(world.sim.deps)[0]?.phase === 'back')
        throw new Fault('PAYLOAD_FAILED', 'the disk fails');
    };
    expect((await faultOf(run(world, plan))).code).toBe('RESTORE_FAILED');
    expect(listUnfinishedRestores(world.sim.deps)).toMatchObject([{ id: 'q1-pg', phase: 'back' }]);
    expect(listHoldReasons(world, 'pg')).toEqual([expect.stringContaining('q1-pg')]);
  });

  it('runs hooks around each restore and skips a stack whose pre hook fails', async () => {
    const hooks = 'hooks: { pre_recover: [{ job: say }], post_recover: [{ job: say }] }\n';
    const files = {
      ...APPS,
      'apps/pg/say.job.yaml': 'apiVersion: windlass/v1\nkind: Job\nservice: pg\nscript: echo hi\n',
    };
    const { world, archive } = await deployShop({ ...files, 'stacks/mail.yaml': APPS['stacks/mail.yaml'] + hooks }, [
      'mail',
    ]);
    const wanted = { archive, stacks: ['mail'] };
    const process = new CrashingProcess();
    world.restart(process);
    await run(world, await planned(world, wanted));
    const findCalls = (name: string) => process.callLog.flatMap((call, index) => (call === name ? [index] : []));
    const [pre = 0, post = 0] = findCalls('oneShots.start');
    expect(findCalls('oneShots.start')).toHaveLength(2);
    expect(findCalls('payloads.write').every((index) => index > pre && index < post)).toBe(true);
    expect(world.sim.deps.state.request.recoveries.get('q1')?.outcomes['mail']?.phases).toEqual([
      'pre_recover',
      'post_recover',
    ]);

    const failingJob = files['apps/pg/say.job.yaml'].replace('echo hi', '"echo no; exit 3"');
    const other = await deployShop(
      { ...files, 'apps/pg/say.job.yaml': failingJob, 'stacks/mail.yaml': APPS['stacks/mail.yaml'] + hooks },
      ['mail', 'pg'],
    );
    const both = await planned(other.world, { archive: other.archive, stacks: ['mail', 'pg'] });
    const fault = await faultOf(run(other.world, both));
    expect(fault.message).toMatch(/mail: failed .*; pg: done/);
    expect(other.world.sim.deps.state.request.restores.get('q1-mail')).toBeNull();
    expect(other.world.readMount('mail-pg-1', '/data')).toBe('new mail');
    expect(listHoldReasons(other.world, 'mail')).toEqual([]);
  });

  it('is refused when one of its stacks was changed since it was planned', async () => {
    const { world, archive } = await deployShop();
    const plan = await planned(world, { archive });
    world.sim.source.push({
      'apps/site/app.yaml': APPS['apps/site/app.yaml']!.replace('"1"', '"2"'),
      'apps/site/compose.yaml': APPS['apps/site/compose.yaml']!.replace('A: b', 'A: c'),
    });
    await world.sim.apply();
    expect((await faultOf(run(world, plan))).code).toBe('PLAN_STALE');
    expect(world.sim.deps.state.request.recoveries.get('q1')).toBeNull();
  });
});

describe('an interrupted recovery', () => {
  it('resumes after cancellation and restarts the cancelled restore', async () => {
    const { world, archive } = await deployShop();
    const plan = await planned(world, { archive });
    const abort = new AbortController();
    const backup = async (stack: string) => {
      if (stack === 'api') abort.abort();
      return world.backup(stack);
    };
    const work = recover(world.ctx, plan, { signal: abort.signal, backup, id: 'q1' });
    expect((await faultOf(world.sim.run(work))).code).toBe('CANCELLED');
    expect(world.readMount('pg-pg-1', '/data')).toBe('old pg');
    expect(world.readMount('api-api-1', '/data')).toBe('new api');
    expect(listHoldReasons(world, 'site')).toEqual([expect.stringContaining('q1')]);
    await run(world, plan);
    expect(Object.values(statesOf(world))).toEqual(['done', 'done', 'done', 'done']);
    expect(world.sim.deps.state.request.restores.get('q1-api')?.phase).toBe('failed');
    expect(world.sim.deps.state.request.restores.get('q1-api-2')?.phase).toBe('done');
  });
});

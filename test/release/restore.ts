// Tests restores in place and under another name, on a real engine.
import { mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type OpenDependencies, openDependencies } from '../../src/bootstrap/dependencies.ts';
import { Fault } from '../../src/core/fault.ts';
import { readArchive } from '../../src/operations/archive/read-archive.ts';
import { backup } from '../../src/operations/backup/backup.ts';
import type { OperationContext } from '../../src/operations/context.ts';
import { runClone } from '../../src/operations/restore/clone/clone.ts';
import { planClone } from '../../src/operations/restore/clone/plan-clone.ts';
import { deployForRestore } from '../../src/operations/restore/deploy-restored.ts';
import { planRestore } from '../../src/operations/restore/plan/plan-restore.ts';
import { restore } from '../../src/operations/restore/restore.ts';
import type { RestoreRequest } from '../../src/state/records/restore-plan.ts';
import { docker, Fleet, inspect } from '../e2e/fleet.ts';
import { createAppContext } from '../integration/app-context.ts';
import type { Settings } from '../protect.ts';

/** Declares the tests. Their stacks publish `port` and the two ports after it. */
export function testRestores(settings: Settings, port: number): void {
  const STACK = `wlt-restore-${settings.hasRestic ? 'restic' : 'tar'}`;
  const OTHER = `${STACK}-copy`;
  const never = new AbortController().signal;
  const APP = `${STACK}-app`;
  const DUMPED = {
    'apps/dumped/app.yaml': 'apiVersion: windlass/v1\nkind: App\nversion: "1"\n',
    'apps/dumped/backup.yaml':
      'apiVersion: windlass/v1\nkind: Backup\nvolumes: { include: [dump] }\nquiesce: { db: none }\ndump: [dump]\nrestore: [replay]\n',
    'apps/dumped/dump.job.yaml':
      'apiVersion: windlass/v1\nkind: Job\ncontext: exec\nservice: db\nscript: cp /data/file /dump/file\n',
    'apps/dumped/replay.job.yaml':
      'apiVersion: windlass/v1\nkind: Job\ncontext: exec\nservice: db\nscript: test ! -e /data/file && cp /dump/file /data/file\n',
    'apps/dumped/compose.yaml': `services:
  db:
    image: windlass-test/busybox:1
    container_name: ${APP}-db
    command: sleep 1d
    user: "0"
    stop_grace_period: 0s
    ports: ["127.0.0.1:${port + 2}:80"]
    volumes: ["data:/data:rw:0750:7:8", "dump:/dump"]
volumes: { data: {}, dump: {} }
`,
    [`stacks/${APP}.yaml`]: 'apiVersion: windlass/v1\nkind: Stack\napp: dumped\n',
  };
  const PG = `${STACK}-pg`;
  const exec = (container: string, ...command: string[]): string => docker('exec', container, ...command);

  const compose = (image: string) => `services:
  web:
    image: windlass-test/busybox:${image}
    command: sleep 1d
    stop_grace_period: 0s
    user: "0"
    environment: { PASSWORD: $PASSWORD }
    ports: ["127.0.0.1:${port}:80"]
    volumes: [data:/data, ./conf:/conf]
volumes:
  data: { labels: { kept: "yes" } }
`;

  describe(`a restore with ${settings.name} settings`, () => {
    let fleet: Fleet;
    let deps: OpenDependencies;
    let ctx: OperationContext;
    let archive: string;

    const planned = async (request: Partial<RestoreRequest> = {}) => {
      const result = await planRestore(ctx, { stack: STACK, archive, ...request }, never);
      if (result.kind === 'wait') throw new Error(result.why);
      return result.plan;
    };
    const safety = async (stack: string): Promise<string> =>
      (await backup(ctx, stack, { signal: never, purpose: 'safety', isNested: true })).archive;
    const run = async (id: string, request: Partial<RestoreRequest> = {}) =>
      restore(ctx, await planned(request), { signal: never, backup: safety, id });

    beforeAll(async () => {
      fleet = new Fleet({ settle: '100ms', settings });
      fleet.owns(STACK, `${STACK}-drill`, OTHER, APP, `${APP}-boot1`, PG, `${PG}-boot1`, `${PG}-2`, `${PG}-2-boot1`);
      fleet.removeLeftovers();
      fleet.push({
        [`stacks/${STACK}/stack.yaml`]:
          'apiVersion: windlass/v1\nkind: Stack\nvars: { PASSWORD: "@secret(20,alnum)!" }\n',
        [`stacks/${STACK}/compose.yaml`]: compose('1'),
        [`stacks/${STACK}/conf/from-git`]: 'first\n',
        ...DUMPED,
      });
      const applied = await fleet.windlass('apply', '--yes');
      expect(applied.code, applied.err).toBe(0);
      deps = await openDependencies({
        stateDir: fleet.state,
        source: { name: 'main', url: fleet.bare, ref: 'main' },
        settleMs: 100,
        settleSamples: 2,
      });
      ctx = createAppContext(deps);
      await deps.source.fetch();
      exec(
        `${STACK}-web-1`,
        'sh',
        '-c',
        'echo old > /data/file; chown 999:26 /data/file; chmod 600 /data/file; echo old > /conf/file',
      );
      archive = (await backup(ctx, STACK, { signal: never })).archive;
      const { payloads } = (await readArchive(deps.archives!, archive)).manifest;
      expect(payloads.map(({ format }) => format)).toEqual(Array(2).fill(settings.hasRestic ? 'restic' : 'tar+zstd'));
      exec(`${STACK}-web-1`, 'sh', '-c', 'echo new > /data/file; touch /data/more; echo new > /conf/file');
      fleet.push({ [`stacks/${STACK}/compose.yaml`]: compose('2'), [`stacks/${STACK}/conf/from-git`]: 'second\n' });
      const again = await fleet.windlass('apply', '--yes');
      expect(again.code, again.err).toBe(0);
      await deps.source.fetch();
    });
    afterAll(async () => {
      await deps?.close();
      await fleet.dispose();
    });

    const secret = (container: string): string =>
      (inspect(container)['Config'] as { Env: readonly string[] }).Env.find((line) => line.startsWith('PASSWORD='))!;

    it('creates a copy on another port alongside the running original', async () => {
      const before = inspect(`${STACK}-web-1`);
      const clash = await planned({ target: OTHER }).catch((error: unknown) => error);
      expect((clash as Fault).code).toBe('PORT_TAKEN');
      await run('copy', { target: OTHER, ports: { web: [`127.0.0.1:${port + 1}:80`] } });
      expect(exec(`${OTHER}-web-1`, 'cat', '/data/file', '/conf/file')).toBe('old\nold');
      expect(exec(`${OTHER}-web-1`, 'stat', '-c', '%u:%g %a', '/data/file')).toBe('999:26 600');
      expect(exec(`${OTHER}-web-1`, 'ls', '/data')).toBe('file');
      expect(docker('volume', 'inspect', '-f', '{{.Labels.kept}}', `${OTHER}_data`)).toBe('yes');
      expect(docker('port', `${OTHER}-web-1`)).toBe(`80/tcp -> 127.0.0.1:${port + 1}`);
      expect(secret(`${OTHER}-web-1`)).toBe(secret(`${STACK}-web-1`));
      expect(inspect(`${STACK}-web-1`).Id).toBe(before.Id);
      expect(inspect(`${STACK}-web-1`).State.StartedAt).toBe(before.State.StartedAt);
      expect(exec(`${STACK}-web-1`, 'cat', '/data/file')).toBe('new');
    });

    it('replaces newer data and keeps the replaced copy', async () => {
      expect(exec(`${STACK}-web-1`, 'cat', '/conf/from-git')).toBe('second');
      await run('in-place');
      expect(exec(`${STACK}-web-1`, 'cat', '/conf/from-git')).toBe('first');
      expect(deps.state.request.restores.get('in-place')?.phase).toBe('done');
      expect(exec(`${STACK}-web-1`, 'cat', '/data/file', '/conf/file')).toBe('old\nold');
      expect(exec(`${STACK}-web-1`, 'ls', '/data')).toBe('file');
      expect((inspect(`${STACK}-web-1`)['Config'] as { Image: string }).Image).toBe('windlass-test/busybox:1');
      expect(
        deps.state.volume.retained
          .list()
          .map((retained) => retained.kind)
          .sort(),
      ).toEqual(['folder', 'volume']);
      const kept = docker(
        'run',
        '--rm',
        '--network',
        'none',
        '-v',
        `${STACK}_data_before_g1:/data`,
        'windlass-test/busybox:1',
        'ls',
        '/data',
      );
      expect(kept).toBe('file\nmore');
      expect(docker('volume', 'inspect', '-f', '{{.Labels.kept}}', `${STACK}_data`)).toBe('yes');
      // Git declares another image, but the stack stays at the restored revision.
      const { commit } = (await planned()) ?? {};
      expect(commit).toBe(deps.store.applied(STACK)?.revision);
      const got = await fleet.query('get', STACK);
      expect(got.out + got.err).not.toMatch(/error/i);
      // The restored volumes have the labels that Compose expects, so there is no drift.
      const snapshot = await ctx.reader.read(deps.store.applied(STACK)!.revision);
      const [evaluated] = await ctx.revisions.evaluate([STACK], snapshot, await ctx.observer.observe([STACK]));
      expect(evaluated?.kind === 'evaluated' && evaluated.diff.changes).toEqual([]);
    });

    it('can be repeated, and later deploys from git keep the restored data', async () => {
      const second = (await backup(ctx, STACK, { signal: never })).archive;
      exec(`${STACK}-web-1`, 'sh', '-c', 'echo newer > /data/file; echo newer > /conf/file');
      // biome-ignore lint/suspicious/noThenProperty: `then` is a field of the request format
      await run('again', { archive: second, then: 'follow-git' });
      expect(exec(`${STACK}-web-1`, 'cat', '/data/file', '/conf/file')).toBe('old\nold');
      const applied = await fleet.windlass('apply', '--yes');
      expect(applied.code, applied.err).toBe(0);
      expect((inspect(`${STACK}-web-1`)['Config'] as { Image: string }).Image).toBe('windlass-test/busybox:2');
      expect(exec(`${STACK}-web-1`, 'cat', '/data/file', '/conf/file')).toBe('old\nold');
      expect(exec(`${STACK}-web-1`, 'cat', '/conf/from-git')).toBe('second');
    });

    it('boots twice to replay a dump into a fresh volume', async () => {
      exec(`${APP}-db`, 'sh', '-c', 'echo old > /data/file');
      const archiveId = (await backup(ctx, APP, { signal: never })).archive;
      exec(`${APP}-db`, 'sh', '-c', 'echo new > /data/file');
      const result = await planRestore(ctx, { stack: APP, archive: archiveId }, never);
      if (result.kind === 'wait') throw new Error(result.why);
      expect(result.plan.boot.kind).toBe('double');
      await restore(ctx, result.plan, { signal: never, backup: safety, id: 'double' });
      expect(exec(`${APP}-db`, 'cat', '/data/file')).toBe('old');
      expect(exec(`${APP}-db`, 'stat', '-c', '%u:%g %a', '/data')).toBe('7:8 750');
      expect(docker('ps', '-aq', '--filter', `label=com.docker.compose.project=${APP}-boot1`)).toBe('');
      expect(docker('volume', 'ls', '-q', '--filter', `name=${APP}-boot1`)).toBe('');
      expect(docker('network', 'ls', '-q', '--filter', `name=${APP}-boot1`)).toBe('');
      expect(
        docker(
          'run',
          '--rm',
          '--network',
          'none',
          '-v',
          `${APP}_data_before_g1:/data`,
          'windlass-test/busybox:1',
          'cat',
          '/data/file',
        ),
      ).toBe('new');
    });

    it('can be undone from its safety archive, which has a fresh dump or else the raw files', async () => {
      const undo = async (id: string) => {
        await run(`undo-${id}`, { stack: APP, archive: deps.state.request.restores.get(id)!.safetyArchive! });
        return exec(`${APP}-db`, 'sh', '-c', 'ls /data; cat /data/*');
      };
      exec(`${APP}-db`, 'mv', '/data/file', '/data/beyond-dumping');
      expect(await undo('double')).toBe('file\nnew');
      expect(await undo('undo-double')).toBe('beyond-dumping\nold');
    });

    it('restores PostgreSQL in place and as a copy with the same password', async () => {
      fleet.push({
        [`stacks/${PG}.yaml`]:
          'apiVersion: windlass/v1\nkind: Stack\napp: postgres\nvars: { image: "windlass-test/postgres:15" }\n',
      });
      const applied = await fleet.windlass('apply', '--stack', PG, '--yes');
      expect(applied.code, applied.err).toBe(0);
      await deps.source.fetch();
      /** Connects over the network, so that the password is checked. */
      const sql = (stack: string, statement: string): string =>
        exec(
          `${stack}-postgres-1`,
          'sh',
          '-c',
          `PGPASSWORD="$POSTGRES_PASSWORD" psql -h "$(hostname -i)" -qtAX -U app -d app -c "${statement}"`,
        );
      sql(PG, 'create table t (v text); create role reader');
      sql(PG, "insert into t values ('old')");
      const archiveId = (await backup(ctx, PG, { signal: never })).archive;
      sql(PG, "update t set v = 'new'; create table more (v text)");
      for (const target of [`${PG}-2`, PG]) {
        const result = await planRestore(ctx, { stack: PG, target, archive: archiveId }, never);
        if (result.kind === 'wait') throw new Error(result.why);
        expect(result.plan.boot.kind).toBe('double');
        await restore(ctx, result.plan, { signal: never, backup: safety, id: `to-${target}` });
        expect(sql(target, 'select v from t')).toBe('old');
        expect(sql(target, "select count(*) from pg_tables where tablename = 'more'")).toBe('0');
        expect(sql(target, "select count(*) from pg_roles where rolname = 'reader'")).toBe('1');
        if (target !== PG) expect(sql(PG, 'select v from t')).toBe('new');
      }
    });

    it('waits for a user of the volume that stopping would remove', async () => {
      const otherContainer = docker(
        'run',
        '-d',
        '--rm',
        '--network',
        'none',
        '-v',
        `${STACK}_data:/d`,
        'windlass-test/busybox:1',
        'sleep',
        '1d',
      );
      await expect(planned().finally(() => docker('rm', '-f', otherContainer))).rejects.toThrow('--rm');
    });

    it('restores a device-backed volume to a local volume of another stack', async () => {
      const [stack, target] = [`${STACK}-nas`, `${STACK}-nas2`];
      const device = mkdtempSync(join(fleet.dir, 'nas-'));
      fleet.owns(target);
      fleet.push({
        [`stacks/${stack}/compose.yaml`]: `services:
  web: { image: "windlass-test/busybox:1", command: sleep 1d, network_mode: none, stop_grace_period: 0s, volumes: ["data:/data", "tmp:/t"] }
volumes:
  data: { driver_opts: { type: none, o: bind, device: ${device} } }
  tmp: { driver_opts: { type: tmpfs, device: tmpfs } }
`,
      });
      expect((await fleet.windlass('apply', '--stack', stack, '--yes')).code).toBe(0);
      writeFileSync(join(device, 'file'), 'old');
      const { out } = await fleet.windlass('backup', stack);
      writeFileSync(join(device, 'file'), 'new');
      // The built-in helper could also restore it in place.
      expect(await planned({ stack, archive: out.trim() })).toMatchObject({ target: stack });
      await run('nas', { stack, target, archive: out.trim() });
      expect([stack, target].map((name) => exec(`${name}-web-1`, 'cat', '/data/file'))).toEqual(['new', 'old']);

      // A move needs no copy, because the moved stack mounts the same device.
      const moved = `${STACK}-nas3`;
      fleet.owns(moved);
      const move = await planClone(ctx, { kind: 'Move', stack, target: moved }, never);
      const backUpSource = async (name: string, move?: string, skipped?: readonly string[]) =>
        (await backup(ctx, name, { signal: never, move, skipped })).archive;
      await runClone(ctx, move.plan, { signal: never, backup: safety, backUpSource, id: 'nas-move' });
      writeFileSync(join(device, 'file'), 'newer');
      expect(exec(`${moved}-web-1`, 'cat', '/data/file')).toBe('newer');
    });

    it('rolls back if the restored stack fails to start', async () => {
      exec(`${STACK}-web-1`, 'sh', '-c', 'echo live > /data/file');
      const plan = await planned();
      const failing = createAppContext({
        ...deps,
        engine: new Proxy(deps.engine, {
          get(target, key) {
            if (key === 'up' && failures-- > 0) return () => Promise.reject(new Fault('COMPOSE_FAILED', 'no'));
            return Reflect.get(target, key, target);
          },
        }),
      });
      let failures = 1;
      const work = restore(failing, plan, { signal: never, backup: safety, id: 'failing' });
      await expect(work).rejects.toThrow('no');
      expect(exec(`${STACK}-web-1`, 'cat', '/data/file', '/conf/file')).toBe('live\nold');
      expect(docker('volume', 'ls', '-q', '--filter', `name=${STACK}_data`).split('\n').sort()).toEqual([
        `${STACK}_data`,
        `${STACK}_data_before_g1`,
        `${STACK}_data_before_g2`,
      ]);
      expect(deps.state.request.restores.get('failing')?.phase).toBe('failed');
    });

    it('keeps what the restored stack has written if the restore fails after its start', async () => {
      exec(`${STACK}-web-1`, 'sh', '-c', 'echo live > /data/file');
      const deploy: typeof deployForRestore = async (...args) => {
        await deployForRestore(...args);
        exec(`${STACK}-web-1`, 'sh', '-c', 'echo late order > /data/order && echo late note > /conf/note');
        throw new Fault('HOOK_FAILED', 'no');
      };
      const work = restore(ctx, await planned(), { signal: never, backup: safety, id: 'late', deploy });
      await expect(work).rejects.toMatchObject({ code: 'HOOK_FAILED' });
      expect(exec(`${STACK}-web-1`, 'sh', '-c', 'cat /data/file; find /data /conf -name order -o -name note')).toBe(
        'live',
      );
      const kept = deps.state.volume.retained.list().filter((data) => data.restore === 'late');
      const mounts = kept.flatMap(({ kind, name }) => ['-v', `${name}:/${kind}:ro`]);
      const read = ['windlass-test/busybox:1', 'cat', '/volume/order', '/folder/note'];
      expect(docker('run', '--rm', '--network', 'none', '--user', '0', ...mounts, ...read)).toBe(
        'late order\nlate note',
      );
    });
  });
}

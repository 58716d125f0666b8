// Takes the shop from PostgreSQL 15 to 18 by a signed request after `windlass protect`, while a client writes and the
// controller is killed.
import { execFile, execFileSync } from 'node:child_process';
import { cpSync, globSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { parse } from 'yaml';
import { containersOf, docker, Fleet, until } from '../e2e/fleet.ts';
import { ensurePostgresImages, POSTGRES } from '../integration/app-images/postgres-images.ts';
import { CONTINUING, RETURNING } from '../integration/upgrade/kill-points.ts';
import { PROGRAM } from '../program.ts';
import { PROTECTED } from '../protect.ts';
import { Shop } from '../shop/shop.ts';

const KILLER = join(import.meta.dirname, '../integration/upgrade/kill-at-point.ts');
const WITHOUT_GATE = 'apiVersion: windlass/v1\nkind: Stack\ndatabases: { db: postgres }\nsafeUpdates: false\n';

/** Ignores the times of the backups, which `PROTECTED` moves. */
const readSettings = (path: string): unknown =>
  parse(
    readFileSync(path, 'utf8')
      .replace(/(schedule: \d+) \d+/g, '$1 0')
      .replace(/^ +firstBackupAfter: .*\n/m, ''),
  );

it('ends in the old or the new version after each kill, with every acknowledged order', async () => {
  await ensurePostgresImages();
  const fleet = new Fleet({ settle: '300ms' });
  const overlay = join(fleet.dir, 'overlay');
  const shop = await Shop.create(overlay);
  onTestFinished(async () => {
    await shop.remove();
    await fleet.dispose();
  }, 180_000);
  const run = (args: string[], cwd: string, env = {}) =>
    new Promise<{ ending: unknown; out: string; err: string }>((done) =>
      execFile(process.execPath, args, { cwd, env: { ...process.env, ...env } }, (error, out, err) =>
        done({ ending: error?.signal ?? error?.code ?? 0, out, err }),
      ),
    );
  async function sign(...args: string[]): Promise<string> {
    const { ending, out, err } = await run([PROGRAM, ...args, '--push'], fleet.clone, {
      WINDLASS_STATE: join(fleet.dir, 'laptop'),
    });
    expect(ending, err).toBe(0);
    return out;
  }
  const request = (id: string, ...flags: string[]) =>
    sign('request', 'upgrade', shop.name, '--id', id, '--yes', ...flags);
  const flags = ['--source', fleet.bare, '--state', fleet.state, '--overlay', overlay, '--settle', '300ms'];
  const pass = (point = '') =>
    run(['--import', KILLER, PROGRAM, 'run', '--once', ...flags], fleet.dir, { KILL_AT: point, KILL_STACK: shop.name });
  async function killAt(point: string): Promise<void> {
    const { ending, out, err } = await pass(point);
    expect(ending, `${point}\n${out}${err}`).toBe('SIGKILL');
  }
  async function expectWhole(major: number): Promise<void> {
    await until(() => shop.client.write(), Boolean);
    expect(docker('exec', shop.databaseContainer, 'psql', '-U', 'shop', '-Atc', 'show server_version')).toMatch(
      new RegExp(`^${major}\\.`),
    );
    expect(await shop.client.listMissing()).toEqual([]);
    expect(await shop.client.listMissing('uploads')).toEqual([]);
    expect(docker('inspect', '-f', '{{.HostConfig.RestartPolicy.Name}}', shop.databaseContainer)).toBe(
      'unless-stopped',
    );
    expect(Object.keys(containersOf(shop.name)).join()).not.toContain('-upgrade-');
  }

  const key = join(fleet.dir, 'anna');
  execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', key]);
  const identity = {
    'gpg.format': 'ssh',
    'user.signingkey': key,
    'user.name': 'Anna',
    'user.email': 'anna@example.org',
  };
  for (const setting of Object.entries(identity)) fleet.git(fleet.clone, 'config', ...setting);
  const old = shop.render({ postgresImage: `${POSTGRES}:15` });
  fleet.push(old);
  const anchor = await sign('trust', 'init', '--admin', `anna=${key}.pub`);
  writeFileSync(join(fleet.dir, 'windlass.yaml'), `apiVersion: windlass/v1\nkind: Controller\n${anchor}`);
  expect(await pass()).toMatchObject({ ending: 0 });
  await expectWhole(15);

  // The other tests get their settings from `PROTECTED`, which must write what the command writes.
  const proposed = join(fleet.dir, 'proposed');
  cpSync(fleet.clone, proposed, { recursive: true });
  PROTECTED.write(proposed);
  const config = join(fleet.dir, 'windlass.yaml');
  const protect = await run([PROGRAM, 'protect', '--yes', '--config', config, ...flags], fleet.clone);
  expect(protect.ending, protect.out + protect.err).toBe(0);
  for (const path of ['fleet.yaml', `${shop.name}/stack.yaml`])
    expect(readSettings(join(proposed, path))).toEqual(readSettings(join(fleet.clone, path)));
  // Only the copy has postponed the first backup, which would otherwise start between two kills.
  cpSync(join(proposed, 'fleet.yaml'), join(fleet.clone, 'fleet.yaml'));
  fleet.push({});
  expect(await pass()).toMatchObject({ ending: 0 });
  shop.client.start(1_500);

  const stackFile = `${shop.name}/stack.yaml`;
  const withGate = readFileSync(join(fleet.clone, stackFile), 'utf8');
  function pushNewVersion(stack: string): void {
    const release = shop.render({
      postgresImage: `${POSTGRES}:18`,
      edit: ({ services }) => (services.db.volumes = ['./data/postgres:/var/lib/postgresql']),
    });
    fleet.git(fleet.clone, 'pull', '-q', 'origin', 'main');
    fleet.push({ ...release, [stackFile]: stack });
  }
  for (const [index, point] of Object.keys(RETURNING).entries()) {
    // Each gated try rehearses the whole upgrade first, so only the last one has the gate.
    pushNewVersion(point === 'replaying' ? withGate : WITHOUT_GATE);
    await request(`cut-${index}`, '--safety', 'none');
    await killAt(point);
    await killAt('rolling back');
    const { out, err } = await pass();
    expect(out + err).toContain(`request cut-${index} failed`);
    await expectWhole(15);
  }

  pushNewVersion(withGate);
  await request('whole');
  for (const point of Object.keys(CONTINUING)) await killAt(point);
  const { ending, out, err } = await pass();
  expect(out + err).toContain('request whole succeeded');
  expect(ending, out + err).toBe(0);
  await expectWhole(18);
  const runs = JSON.parse((await fleet.query('history', shop.name, '-o', 'json')).out);
  expect(runs).toContainEqual(expect.objectContaining({ operation: 'rehearsal', outcome: 'succeeded' }));
  expect(readFileSync(join(shop.databaseFolder, '18/docker/PG_VERSION'), 'utf8')).toBe('18\n');
  const retained = globSync(join(fleet.state, 'stacks', shop.name, '*/generation-*/db/PG_VERSION'));
  expect(retained.map((path) => readFileSync(path, 'utf8'))).toEqual(['15\n']);

  // The revert also drops the declaration of the database.
  fleet.git(fleet.clone, 'pull', '-q', 'origin', 'main');
  fleet.push({ ...old, [stackFile]: null });
  expect((await fleet.query('plan', '-o', 'json')).out).toContain('UPGRADE_REQUIRED');
}, 3_000_000);

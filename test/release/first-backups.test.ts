// The README's path on the real engine, with a controller that is started by hand: it ends with a tested archive.
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Fleet } from '../e2e/fleet.ts';
import { PROGRAM } from '../program.ts';

const [STACK, STATELESS] = ['wlt-first-blog', 'wlt-first-proxy'];
const SERVICE = 'image: "windlass-test/busybox:1", command: sleep 1d, stop_grace_period: 0s, network_mode: none';
const fleet = new Fleet({ settle: '100ms' });
const config = join(fleet.dir, 'etc/windlass.yaml');

/** Throws unless the command exits with 0. */
async function inCheckout(...args: string[]): Promise<string> {
  const argv = [PROGRAM, ...args, '--config', config, '--state', fleet.state];
  return (await promisify(execFile)(process.execPath, argv, { cwd: fleet.clone })).stdout;
}

const setUp = (...args: string[]): Promise<string> =>
  inCheckout('setup', '--yes', '--no-service', '--kit=none', '--dashboard=none', ...args);
const listArchives = async (...args: string[]): Promise<unknown> =>
  JSON.parse((await fleet.query('backups', 'list', '-o', 'json', '--config', config, ...args)).out);

beforeAll(async () => {
  fleet.owns(STACK, STATELESS, `${STACK}-drill`);
  fleet.removeLeftovers();
  fleet.push({
    [`${STACK}/compose.yaml`]: `services: { app: { ${SERVICE}, volumes: ["data:/data"] } }\nvolumes: { data: {} }\n`,
    [`${STATELESS}/compose.yaml`]: `services: { app: { ${SERVICE} } }\n`,
  });
  await setUp(`--offsite=${join(fleet.dir, 'offsite')}`);
  await fleet.start('--config', config).line(/./);
  await inCheckout('wait', STACK, STATELESS, '--revision', 'head');
  await inCheckout('protect', '--yes');
  fleet.git(fleet.clone, 'add', '-A');
  fleet.git(fleet.clone, 'commit', '-qm', 'Protect the data');
});

afterAll(() => fleet.dispose());

it('gives the new replica a retention, and accepts the same answer again', async () => {
  await setUp('--dry-run', `--offsite=${join(fleet.dir, 'offsite')}`);
  expect(readFileSync(config, 'utf8')).toContain('monthly: 6');
});

it('announces no backup with --no-backup', async () => {
  expect(await setUp('--dry-run', '--no-backup')).not.toContain(STACK);
});

it('says what it stops, and then takes, copies and drills the backup of the stack with data', async () => {
  expect(await setUp()).toContain(`${STACK}: stops app`);
  expect(await listArchives()).toMatchObject([{ stack: STACK, verifiedAtMs: expect.any(Number) }]);
  expect(await listArchives('--store', 'offsite')).toMatchObject([{ stack: STACK }]);
});

it('takes no second one', async () => {
  expect(await setUp()).toBe('Nothing to change.\n');
});

// Fills a bucket with a quota on a real Garage, which then answers 403 AccessDenied, and frees it again through the CLI.
import { once } from 'node:events';
import { existsSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it, type TestContext } from 'vitest';
import type { Notification } from '../../src/core/notify/notification.ts';
import { docker, Fleet } from '../e2e/fleet.ts';
import { PROTECTED, type Settings, VARIANTS } from '../protect.ts';
import { findServerProgram, GARAGE_KEYS, type Garage, startGarage } from '../servers.ts';
import { sweep } from '../sweep.ts';

const ARCHIVE_BYTES = 1_000_000;
/** Room for two archives, and not for three. */
const QUOTA_BYTES = 2.7 * ARCHIVE_BYTES;
const DISTANT_SCHEDULE = `0 ${(new Date().getUTCHours() + 12) % 24} * * *`;

let garage: Garage;
beforeAll(async () => {
  garage = await startGarage(findServerProgram('garage').path);
});
afterAll(() => garage?.stop());

async function setUp(context: TestContext, settings: Settings, role: string) {
  const bucket = `wlt-quota-${role}-${settings.name}`;
  await garage.createBucket(bucket);
  const setQuota = (bytes: number) => garage.run('bucket', 'set-quotas', bucket, '--max-size', String(bytes));
  await setQuota(QUOTA_BYTES);
  const alerts: Notification[] = [];
  const receiver = createServer(async (request, response) => {
    alerts.push((await json(request)) as Notification);
    response.end();
  });
  await once(receiver.listen(0, '127.0.0.1'), 'listening');
  const fleet = new Fleet({ settle: '0s', settings });
  context.onTestFinished(async () => {
    receiver.close();
    await fleet.dispose();
  });
  const [notes, photos] = [`${bucket}-notes`, `${bucket}-photos`];
  fleet.owns(notes, photos);
  fleet.removeLeftovers();
  const credentialsFile = join(fleet.dir, 'keys');
  const keys = `AWS_ACCESS_KEY_ID=${GARAGE_KEYS.accessKeyId}\nAWS_SECRET_ACCESS_KEY=${GARAGE_KEYS.secretAccessKey}\n`;
  writeFileSync(credentialsFile, keys, { mode: 0o600 });
  const notify = [
    { name: 'ops', kind: 'webhook', url: `http://127.0.0.1:${(receiver.address() as AddressInfo).port}` },
  ];

  async function run(...args: string[]): Promise<string> {
    const { code, out, err } = await fleet.windlass(...args);
    expect(code, `${args.join(' ')}: ${out}${err}`).toBe(0);
    return out.trim();
  }
  const changeData = (stack: string): string =>
    docker('exec', `${stack}-app-1`, 'sh', '-c', `head -c ${ARCHIVE_BYTES} /dev/urandom >/data/file`);
  return {
    fleet,
    notes,
    photos,
    alerts,
    run,
    setQuota,
    changeData,
    store: { kind: 's3', url: `http://127.0.0.1:${garage.port}`, bucket, region: 'garage', credentialsFile },
    configure: (archives: object) =>
      writeFileSync(
        join(fleet.dir, 'windlass.yaml'),
        JSON.stringify({ apiVersion: 'windlass/v1', kind: 'Controller', archives, notify }),
      ),
    backUp(stack: string): Promise<string> {
      changeData(stack);
      return run('backup', stack);
    },
    async listIds(...flags: string[]): Promise<readonly string[]> {
      const { out } = await fleet.query('backups', 'list', ...flags, '-o', 'json');
      return (JSON.parse(out) as { id: string }[]).map(({ id }) => id).sort();
    },
  };
}

function declare(name: string, last: number, firstBackupAfter = '12h'): Record<string, string> {
  const app = { image: 'windlass-test/busybox:1', command: 'sleep 9999', init: true, network_mode: 'none' };
  return {
    [`stacks/${name}/compose.yaml`]: JSON.stringify({
      services: { app: { ...app, volumes: ['data:/data'] } },
      volumes: { data: {} },
    }),
    [`stacks/${name}/stack.yaml`]: `apiVersion: windlass/v1
kind: Stack
firstBackupAfter: ${firstBackupAfter}
backup:
  schedule: "${DISTANT_SCHEDULE}"
  keep: { last: ${last} }
`,
  };
}

const expectFullAlert = (alerts: readonly Notification[], reason: string): void =>
  expect(alerts).toContainEqual(
    expect.objectContaining({ reason, message: expect.stringContaining('quota is reached') }),
  );

describe.concurrent.each(sweep(VARIANTS, [PROTECTED]))('with the settings $name', (settings) => {
  it('a full main store alerts, keeps what is protected, and takes backups again after a prune', async (context) => {
    const world = await setUp(context, settings, 'main');
    const { fleet, notes, photos, run, backUp, listIds } = world;
    world.configure(world.store);
    fleet.push({ ...declare(notes, 2), ...declare(photos, 1) });
    await run('apply', '--yes');
    const [older, newer] = [await backUp(notes), await backUp(notes)];

    world.changeData(notes);
    const refused = await fleet.windlass('backup', notes);
    expect(refused.err).toContain('error[ARCHIVE_NO_SPACE]');
    expect(await listIds()).toEqual([older, newer].sort());

    // The lower `keep` is in its grace period. What a first backup has uploaded must not hold up the later prune.
    world.changeData(photos);
    fleet.push({ ...declare(notes, 1), ...declare(photos, 1, '1ms') });
    await fleet.windlass('run', '--once');
    expectFullAlert(world.alerts, 'BackupFailed');
    expect(await listIds()).toEqual([older, newer].sort());

    // Now not even a marker or a lock fits, until the prune has deleted something.
    await world.setQuota(2 * ARCHIVE_BYTES);
    await run('backups', 'prune', notes, '--yes');
    await world.setQuota(QUOTA_BYTES);
    const added = await run('backup', photos);
    expect(await listIds()).toEqual([newer, added].sort());

    await world.setQuota(1);
    expect((await fleet.query('backups', 'verify', newer, added, '--full')).code).toBe(0);
    expect(existsSync(join(fleet.state, 'restic-cache'))).toBe(settings.hasRestic);
  });

  it('a backup makes room by itself if an archive is beyond `keep`', { tags: 'release-only' }, async (context) => {
    const { fleet, notes, run, backUp, listIds, configure, store } = await setUp(context, settings, 'retry');
    configure(store);
    fleet.push(declare(notes, 1));
    await run('apply', '--yes');
    await backUp(notes);
    const kept = [await backUp(notes), await backUp(notes)];
    expect(await listIds()).toEqual(kept.sort());
  });

  it('a full replica alerts, and takes copies again after a prune', { tags: 'release-only' }, async (context) => {
    const world = await setUp(context, settings, 'replica');
    const { fleet, notes, run, backUp, listIds } = world;
    const keepLast = (last: number) => world.configure({ replicas: [{ name: 'far', ...world.store, keep: { last } }] });
    keepLast(3);
    fleet.push(declare(notes, 3));
    await run('apply', '--yes');
    const copied = [await backUp(notes), await backUp(notes)].sort();
    await run('backups', 'replicate');
    const newest = await backUp(notes);

    await fleet.windlass('run', '--once');
    expectFullAlert(world.alerts, 'ReplicationFailed');
    keepLast(1);
    await fleet.windlass('run', '--once');
    expect(await listIds('--store', 'far')).toEqual(copied);

    await world.setQuota(2 * ARCHIVE_BYTES);
    await run('backups', 'prune', '--store', 'far', '--yes');
    await world.setQuota(QUOTA_BYTES);
    await run('backups', 'replicate');
    await run('backups', 'verify', newest, '--store', 'far', '--full');
  });
});

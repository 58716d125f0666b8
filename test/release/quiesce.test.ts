// Tests on a real engine that a backup with an advance copy holds the data of the moment of the stop, and that the
// services come back with their hooks and namespaces.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readdirSync } from 'node:fs';
import { dirname } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { buildTarCreateArguments } from '../../src/adapters/payload/tar-command.ts';
import type { Manifest } from '../../src/core/archive/manifest.ts';
import { docker, Fleet, inspect } from '../e2e/fleet.ts';
import { PROTECTED } from '../protect.ts';

const COPIED = 'wlt-quiesce-copied';
const JOINED = 'wlt-quiesce-joined';
const REUSED = 'wlt-quiesce-reused';
const HEAD = 'apiVersion: windlass/v1\nkind: Stack\n';
/** The advance copy and the reuse that are tested here are those of a tar, for a service that always stops. */
const STOPPED_TAR = `${HEAD}backup: { restic: [], quiesce: { db: stop } }\n`;
const SMALL = 'image: windlass-test/busybox:1, init: true, stop_grace_period: 5m';

/** The service writes while it runs and again when it stops, but not after its restart. */
const WRITER = `
cd /data
if [ ! -e database ]; then
  head -c 40000000 /dev/urandom >database; echo old >kept; echo old >doomed; ln kept link
  stop() {
    dd if=/dev/urandom of=database bs=4096 seek=77 count=9 conv=notrunc
    touch -r kept /tmp/time; echo new >kept; touch -r /tmp/time kept
    chown 12:34 kept; rm doomed; exit
  }
  trap stop TERM
  touch /tmp/up
  while :; do echo line >>log; echo x >journal; usleep 5000; rm journal; done
fi
touch /tmp/up; exec sleep 9999`;

/** The service writes only when it stops, and only if `/tmp/flush` exists. */
const IDLE = `
trap 'if rm /tmp/flush; then echo flushed >/data/file; fi; exit' TERM
touch /tmp/up; while :; do usleep 50000; done`;

let fleet: Fleet;

async function runOk(...args: string[]): Promise<{ out: string; err: string }> {
  const { code, out, err } = await (args[0] === 'backups' ? fleet.query(...args) : fleet.windlass(...args));
  expect(code, `${args.join(' ')}: ${out}${err}`).toBe(0);
  return { out: out.trim(), err };
}

beforeAll(async () => {
  fleet = new Fleet({ settle: '100ms', settings: PROTECTED });
  fleet.owns(COPIED, JOINED, REUSED);
  fleet.removeLeftovers();
  fleet.push({
    [`stacks/${COPIED}/compose.yaml`]: `services:
  db:
    { ${SMALL}, network_mode: none, volumes: ["data:/data"], command: [sh, -c, ${JSON.stringify(WRITER)}],
      healthcheck: { test: test -e /tmp/up, interval: 1m, start_period: 5m, start_interval: 200ms } }
volumes: { data: {} }
`,
    [`stacks/${COPIED}/stack.yaml`]: STOPPED_TAR,
    [`stacks/${REUSED}/stack.yaml`]: STOPPED_TAR,
    [`stacks/${REUSED}/compose.yaml`]: `services:
  db:
    { ${SMALL}, network_mode: none, volumes: ["data:/data"], tmpfs: [/tmp], command: [sh, -c, ${JSON.stringify(IDLE)}],
      healthcheck: { test: test -e /tmp/up, interval: 1m, start_period: 5m, start_interval: 200ms } }
volumes: { data: {} }
`,
    // The engine hangs if a health check starts in the instant of a pause, so the cache is checked rarely.
    [`stacks/${JOINED}/compose.yaml`]: `services:
  migrate: { ${SMALL}, network_mode: none, volumes: ["data:/data"], command: [sh, -c, "echo migrate >>/data/log"] }
  vpn:
    { ${SMALL}, network_mode: none, volumes: ["data:/data"], command: sleep 9999,
      depends_on: { migrate: { condition: service_completed_successfully } },
      post_start: [{ command: [sh, -c, "echo post_start >>/data/log"] }],
      pre_stop: [{ command: [sh, -c, "echo $$STEP >>log"], working_dir: /data, environment: [STEP=pre_stop] }] }
  client: { ${SMALL}, network_mode: "service:vpn", command: sleep 9999 }
  cache:
    { ${SMALL}, network_mode: none, volumes: ["data:/data"], command: sleep 9999,
      healthcheck: { test: "true", interval: 15s, start_period: 1m, start_interval: 200ms } }
volumes: { data: {} }
`,
    [`stacks/${JOINED}/stack.yaml`]: `${HEAD}backup: { quiesce: { vpn: stop, cache: pause } }\n`,
  });
  await runOk('apply', '--yes');
});
afterAll(() => fleet.dispose());

it('archives exactly what the stopped service left behind', async () => {
  const { out: id, err } = await runOk('backup', COPIED);
  expect(err).toContain('storing the copy of volume data');
  const { manifest } = JSON.parse((await runOk('backups', 'show', id, '-o', 'json')).out) as { manifest: Manifest };
  const root = docker('volume', 'inspect', '-f', '{{.Mountpoint}}', `${COPIED}_data`);
  const direct = execFileSync('tar', buildTarCreateArguments(root, []), { maxBuffer: 2 ** 27 });
  expect(manifest.payloads).toMatchObject([{ plainDigest: createHash('sha256').update(direct).digest('hex') }]);
  expect(readdirSync(root)).not.toContain('doomed');
  expect(readdirSync(dirname(root))).toEqual(['_data']);
});

it('reads a volume again only if it changed, also at the last moment', async () => {
  const root = docker('volume', 'inspect', '-f', '{{.Mountpoint}}', `${REUSED}_data`);
  /** Returns whether the backup that follows `script` stored the volume. */
  async function isReadAfter(script: string): Promise<boolean> {
    docker('exec', '-w', '/data', `${REUSED}-db-1`, 'sh', '-ec', script);
    const { out: id, err } = await runOk('backup', REUSED);
    const { manifest } = JSON.parse((await runOk('backups', 'show', id, '-o', 'json')).out) as { manifest: Manifest };
    const direct = execFileSync('tar', buildTarCreateArguments(root, []), { maxBuffer: 2 ** 27 });
    expect(manifest.payloads).toMatchObject([{ plainDigest: createHash('sha256').update(direct).digest('hex') }]);
    return err.includes('storing the copy of volume data');
  }
  expect(await isReadAfter('head -c 40000000 /dev/urandom >large; echo old >file')).toBe(true);
  expect(await isReadAfter('true')).toBe(false);
  expect(await isReadAfter('touch -r file /tmp/time; echo new >file; touch -r /tmp/time file')).toBe(true);
  expect(await isReadAfter('touch /tmp/flush')).toBe(true);
});

it('restarts services with their hooks and shared namespaces, and repeats no one-shot', async () => {
  await runOk('backup', JOINED);
  const exec = (service: string, ...command: string[]) => docker('exec', `${JOINED}-${service}-1`, ...command);
  expect(exec('vpn', 'cat', '/data/log').split('\n')).toEqual(['migrate', 'post_start', 'pre_stop', 'post_start']);
  expect(exec('client', 'readlink', '/proc/self/ns/net')).toBe(exec('vpn', 'readlink', '/proc/self/ns/net'));
  expect(inspect(`${JOINED}-cache-1`).State).toMatchObject({ Health: { Status: 'healthy' } });
});

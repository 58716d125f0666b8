// Rootless Docker and userns-remap, side by side on a host that boots systemd.
import { execFileSync } from 'node:child_process';
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type SystemdHost, startSystemdHost } from '../hosts/systemd/systemd-host.ts';
import { PROTECTED } from '../protect.ts';
import { ensureShopImage, SHOP_IMAGE } from '../shop/image.ts';
import { runLifeCycle } from '../shop/life-cycle.ts';

const LIMIT_MS = 1_200_000;
const BUSYBOX = 'windlass-test/busybox:1';
const IDLE = `image: "${BUSYBOX}", network_mode: none, stop_grace_period: 0s`;
const OWNERS = '0:0 0:0 999:999 999:999 70:71';
/** Each service fails unless it may change the file that git gave it. */
const FILES = {
  'notes/admin/file': 'one\n',
  'notes/user/file': 'one\n',
  'notes/compose.yaml': `services:
  admin: { ${IDLE}, user: "0", command: [sh, -ec, "touch /admin/file; exec sleep 1d"], volumes: ["./admin:/admin", "./user:/user:ro", "data:/data"] }
  user: { ${IDLE}, user: "999:999", command: [sh, -ec, "chmod 700 /user; touch /user/file; exec sleep 1d"], volumes: ["./user:/user"] }
volumes: { data: {} }
`,
  'notes/owners.job.yaml': `apiVersion: windlass/v1
kind: Job
context: exec
service: admin
command: [sh, -ec, 'stat -c %u:%g /admin /admin/file /user /user/file /data/row | xargs | tee /dev/stderr | grep -x "${OWNERS}"']
`,
};

let host: SystemdHost;

const runInFleet = (user: string, script: string): Promise<string> =>
  host.run(`export WINDLASS_STATE=~/small-state WINDLASS_SOURCE=~/small; cd small\n${script}`, { user });

/** Commits the stack to the user's repository, with the settings of `protect`, and deploys it. */
async function deployNotes(user: string, fields = {}): Promise<void> {
  const stack = { apiVersion: 'windlass/v1', kind: 'Stack', hooks: { test: [{ job: 'owners' }] }, ...fields };
  const folder = mkdtempSync(join(tmpdir(), 'wlt-notes-'));
  for (const [path, text] of Object.entries({ ...FILES, 'notes/stack.yaml': JSON.stringify(stack) })) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text);
  }
  PROTECTED.write(folder);
  const packed = execFileSync('tar', ['-cz', '-C', folder, '.']).toString('base64');
  rmSync(folder, { recursive: true });
  await runInFleet(
    user,
    `base64 -d <<<${packed} | tar -xz
    git add -A; git -c user.name=test -c user.email=test@example.invalid commit -qm notes
    windlass apply --yes --settle 0s`,
  );
}

beforeAll(async () => {
  await ensureShopImage();
  host = await startSystemdHost({ files: { '/etc/docker/daemon.json': '{ "userns-remap": "default" }' } });
  copyFileSync(execFileSync('which', ['restic'], { encoding: 'utf8' }).trim(), host.locate('/usr/bin/restic'));
  await host.run(`useradd -m -G docker member; useradd -m solo; loginctl enable-linger solo
    systemctl start user@$(id -u solo)`);
  // The last step of the tool fails on Debian, after it has started the engine.
  await host.run(
    `dockerd-rootless-setuptool.sh install --skip-iptables || true
    docker context create own --docker host=unix://$XDG_RUNTIME_DIR/docker.sock; docker context use own
    docker info --format '{{.SecurityOptions}}' | grep rootless`,
    { user: 'solo' },
  );
  await host.loadImages([BUSYBOX]);
  await host.loadImages([BUSYBOX], { user: 'solo' });
  for (const user of ['member', 'solo']) {
    await host.run('git init -q -b main small', { user });
    await deployNotes(user);
    await runInFleet(
      user,
      `docker exec notes-admin-1 sh -c 'echo row >/data/row; chown 70:71 /data/row; chmod 600 /data/row'`,
    );
  }
}, LIMIT_MS);
afterAll(() => host?.remove());

/** Checks the owners on one engine, live and in a drill, and gives the archive to the other. */
async function checkAndHandOver(from: string, to: string): Promise<string> {
  await runInFleet(from, 'windlass stack test notes');
  const archive = await runInFleet(from, 'windlass backup notes');
  await runInFleet(
    from,
    `windlass backups drill notes --settle 0s
    windlass backups export ${archive} /tmp/${from}.bak; chmod 644 /tmp/${from}.bak`,
  );
  const { signedBy } = JSON.parse(await runInFleet(from, `windlass backups show ${archive} -o json`));
  await runInFleet(to, `windlass backups import /tmp/${from}.bak --trust-key ${signedBy}`);
  return archive;
}

it('keeps the owners under userns-remap, whose IDs rootless Docker refuses', { timeout: LIMIT_MS }, async () => {
  await checkAndHandOver('member', 'solo');
  await expect(runInFleet('solo', 'windlass backups drill notes --settle 0s')).rejects.toThrow('PAYLOAD_FAILED');
});

it('keeps the owners on rootless Docker, and from there to userns-remap', { timeout: LIMIT_MS }, async () => {
  const archive = await checkAndHandOver('solo', 'member');
  expect(await runInFleet('member', 'windlass backups drill notes --settle 0s 2>&1')).toContain(archive.slice(0, 12));
});

it('stops no service for a backup that rootless Docker cannot read', { timeout: LIMIT_MS }, async () => {
  await deployNotes('solo', { backup: { quiesce: { admin: 'stop' } } });
  const readStart = () => runInFleet('solo', "docker inspect --format '{{.State.StartedAt}}' notes-admin-1");
  const startedAt = await readStart();
  await host.run('umask 077; echo secret >/home/solo/small-state/stacks/notes/tree/notes/admin/closed');
  await expect(runInFleet('solo', 'windlass backup notes')).rejects.toThrow('/closed: permission denied');
  expect(await readStart()).toBe(startedAt);
});

it('deploys, updates, backs up, restores and rehearses the shop on rootless Docker', {
  timeout: LIMIT_MS,
}, async () => {
  const shell = (script: string): Promise<string> => host.run(script, { user: 'solo' });
  await host.loadImages([SHOP_IMAGE, 'windlass-test/postgres:15'], { user: 'solo' });
  await shell('docker network create shop-edge');
  await runLifeCycle(shell, 'shop');
});

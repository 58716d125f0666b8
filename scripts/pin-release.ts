// `node scripts/pin-release.ts PROGRAM FOLDER`: records what a released program stores and prints, for test/compat.
// Needs the engine and the test images. Run it once per release; never rewrite an existing folder.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, cpSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

const [program, target] = process.argv.slice(2).map((path) => resolve(path));
if (program === undefined || target === undefined) throw new Error('usage: pin-release.ts PROGRAM FOLDER');

/** The state stores absolute paths, so a fixed neutral folder keeps the recording free of local details. */
const ROOT = '/tmp/windlass-pin';
const FLEET = join(ROOT, 'fleet');
const SERVICE = 'image: "windlass-test/busybox:1", network_mode: none, init: true, command: sleep 9999';
const STACKS = ['pin-shop', 'pin-paused', 'pin-cache'];

const exec = (cwd: string, file: string, args: readonly string[], input = ''): string =>
  execFileSync(file, args, { cwd, input, encoding: 'utf8' }).trim();
const git = (...args: string[]): string => exec(FLEET, 'git', args);
const docker = (...args: string[]): string => exec(ROOT, 'docker', args);
const windlass = (...args: string[]): string => exec(ROOT, program, args);
const writeNote = (text: string): string =>
  exec(ROOT, 'docker', ['exec', '-i', 'pin-shop-web-1', 'tee', '/data/note'], text);

function commit(files: Readonly<Record<string, string>>): void {
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(FLEET, path)), { recursive: true });
    writeFileSync(join(FLEET, path), text);
  }
  git('add', '-A');
  git('commit', '-qm', 'Add stacks');
}

function createFleet(cli: string): void {
  const key = join(ROOT, 'key');
  exec(ROOT, 'ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-C', 'admin', '-f', key]);
  git('init', '-q', '-b', 'main');
  git('config', 'user.name', 'test');
  git('config', 'user.email', 'test@example.invalid');
  git('config', 'gpg.format', 'ssh');
  git('config', 'user.signingkey', `${key}.pub`);
  commit({
    'stacks/pin-shop/compose.yaml': `services:\n  web: { ${SERVICE}, volumes: ["./motd:/motd:ro", "data:/data"] }\nvolumes: { data: {} }\n`,
    'stacks/pin-shop/motd': 'hello\n',
    'stacks/pin-paused/compose.yaml': `services: { web: { ${SERVICE} } }\n`,
    'stacks/pin-cache.yaml':
      'apiVersion: windlass/v1\nkind: Stack\napp: redis\nvars: { image: "windlass-test/redis:7" }\n',
  });
  const config = join(ROOT, 'windlass.yaml');
  writeFileSync(
    config,
    'apiVersion: windlass/v1\nkind: Controller\nstate: state\nsources: [{ url: fleet, ref: main }]\nreconcile: { settle: 1s }\n',
  );
  appendFileSync(config, `${exec(FLEET, cli, ['trust', 'init', '--admin', `admin=${key}.pub`])}\n`);
}

async function runSignedRestore(cli: string, archive: string): Promise<void> {
  exec(FLEET, cli, ['request', 'restore', 'pin-shop', '--archive', archive, '--id', 'undo', '--reason', 'test', '-y']);
  exec(FLEET, cli, ['approve', 'undo', '--yes']);
  const controller = spawn(cli, ['run'], { cwd: ROOT, stdio: 'inherit' });
  const exited = once(controller, 'exit');
  try {
    const deadline = Date.now() + 180_000;
    while (!/state +succeeded/.test(windlass('requests', 'undo'))) {
      if (Date.now() > deadline) throw new Error('the restore did not succeed within 3 minutes');
      await sleep(2_000);
    }
  } finally {
    controller.kill();
    await exited;
  }
}

function removeStacks(): void {
  for (const stack of STACKS) docker('compose', '-p', stack, 'down', '--volumes', '--timeout', '1');
  // The restore retained this volume, and no container names it any more.
  docker('volume', 'rm', '--force', 'pin-shop_data');
}

mkdirSync(ROOT);
try {
  mkdirSync(target);
  mkdirSync(FLEET);
  createFleet(program);
  windlass('apply', '--yes');
  windlass('reconcile', '--all');
  exec(ROOT, program, ['vault', 'set', 'token'], 'pinned value');
  writeNote('archived');
  const archive = windlass('backup', 'pin-shop');
  windlass('backup', 'pin-cache');
  windlass('backups', 'export', archive, join(target, 'pin-shop.bak'));
  writeNote('damaged');
  await runSignedRestore(program, archive);
  windlass('suspend', 'pin-paused', '--reason', 'maintenance');
  commit({ 'stacks/pin-new/compose.yaml': `services: { web: { ${SERVICE} } }\n` });
  const commands = {
    get: ['get'],
    'get-stack': ['get', 'pin-shop'],
    history: ['history'],
    events: ['events'],
    'backups-list': ['backups', 'list'],
    'backups-show': ['backups', 'show', archive],
    requests: ['requests'],
    request: ['requests', 'undo'],
    'trust-status': ['trust', 'status'],
    'vault-list': ['vault', 'list'],
    validate: ['validate'],
    plan: ['plan', 'pin-new'],
  };
  mkdirSync(join(target, 'goldens'));
  for (const [name, args] of Object.entries(commands)) {
    const golden = { args, atMs: Date.now(), output: JSON.parse(windlass(...args, '-o', 'json')) };
    writeFileSync(join(target, 'goldens', `${name}.json`), `${JSON.stringify(golden, null, 2)}\n`);
  }
  cpSync(join(ROOT, 'windlass.yaml'), join(target, 'windlass.yaml'));
  git('bundle', 'create', '-q', join(target, 'fleet.bundle'), '--all');
  exec(ROOT, 'tar', ['--numeric-owner', '-czf', join(target, 'state.tar.gz'), 'state']);
} finally {
  removeStacks();
  rmSync(ROOT, { recursive: true, force: true });
}

// `npm run demo`: shows plan, apply, drift repair, hooks, a backup, a rehearsal and an approved restore.
import { execFileSync, spawn } from 'node:child_process';
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import {
  ensureDependencies,
  ensureEngine,
  ensureImages,
  main,
  projectEnvironment,
  projectNode,
  root,
  SetUpError,
  scratchFolder,
} from '../setup/set-up.mjs';

const print = (text = '') => process.stdout.write(`${text}\n`);
const title = (text) => print(process.stdout.isTTY ? `\n\x1b[1m── ${text}\x1b[0m` : `\n── ${text}`);
const WEB = (version, layout = 'list') => `services:
  site:
    image: windlass-test/web:${version}
    ports: ["127.0.0.1:28070:8080"]
    volumes: ["./motd:/motd:ro"]
    init: true
    stop_grace_period: 1s
  side:
    image: windlass-test/busybox:1
    command: sleep 2147483647
    init: true
    stop_grace_period: 1s
    environment: { LAYOUT: ${layout} }
    volumes: ["notes:/notes"]
volumes: { notes: {} }
`;
const HOOKS = `apiVersion: windlass/v1
kind: Stack
hooks:
  post_update:
    - scale: { worker: 0 }
    - job: reindex
    - scale: { worker: "ref+hook://previous" }
`;
const REINDEX = `apiVersion: windlass/v1
kind: Job
service: worker
script: echo "rebuilding the index while the worker is stopped"
`;
const REHEARSED = `apiVersion: windlass/v1
kind: Stack
hooks:
  pre_update:
    - rehearse: true
    - job: migrate
`;
/** Gives each order a folder, which works on an empty volume however the orders are listed. */
const MIGRATE = (listOrders) => `apiVersion: windlass/v1
kind: Job
service: side
script: cd /notes && touch orders && ${listOrders} | xargs -r mkdir
`;
/** One order is listed twice, as in real data. */
const ORDERS = '1001\n1002\n1002';
const JOBS = (command) => `services:
  migrate:
    image: windlass-test/busybox:1
    command: ["sh", "-c", "${command}"]
  worker:
    image: windlass-test/busybox:1
    command: sleep 2147483647
    init: true
    stop_grace_period: 1s
    depends_on: { migrate: { condition: service_completed_successfully } }
`;
const ADMINS = ['admin1', 'admin2', 'admin3'];
const PROJECTS = ['wlt-demo-shop', 'wlt-demo-jobs'];

await main(async () => {
  await ensureDependencies();
  await ensureEngine();
  await ensureImages('busybox', 'web');
  const folder = scratchFolder('demo');
  const bare = path.join(folder, 'fleet.git');
  const clone = path.join(folder, 'clone');
  const state = path.join(folder, 'state');
  const git = (...args) =>
    execFileSync(
      'git',
      ['-c', 'user.name=Demo', '-c', 'user.email=demo@localhost', '-c', 'commit.gpgsign=false', ...args],
      {
        cwd: clone,
        stdio: ['ignore', 'ignore', 'pipe'],
      },
    );
  const push = (files, subject) => {
    for (const [name, text] of Object.entries(files)) {
      mkdirSync(path.dirname(path.join(clone, name)), { recursive: true });
      writeFileSync(path.join(clone, name), text);
    }
    git('add', '-A');
    git('commit', '-q', '-m', subject);
    git('push', '-q', 'origin', 'HEAD:main');
    print(`$ git push    # ${subject}`);
  };
  const docker = (...args) => {
    print(`$ docker ${args.join(' ')}`);
    return execFileSync('docker', args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] }).trim();
  };
  const signAs = (name) => {
    print(`# ${name} signs`);
    git('config', 'user.signingkey', path.join(folder, `${name}.pub`));
  };
  const dockerQuietly = (...args) =>
    execFileSync('docker', args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] }).trim();
  /** Runs the CLI as a user would; `expected` is the exit code that this step must return. */
  const windlass = (expected, ...args) =>
    runCli(expected, folder, [...args, '--source', bare, '--state', state, '--settle', '2s'], args);
  /** Runs the CLI in the user's clone and returns its stdout. */
  const inClone = (...args) => runCli(0, clone, args, args);
  const runCli = async (expected, cwd, command, shown) => {
    print(`$ windlass ${shown.join(' ')}`);
    let out = '';
    const code = await new Promise((resolve, reject) => {
      const main = path.join(root, 'src/main.ts');
      const child = spawn(projectNode, ['--disable-warning=ExperimentalWarning', main, ...command], {
        cwd,
        env: { ...projectEnvironment(), GIT_CONFIG_NOSYSTEM: '1', HOME: folder },
        stdio: ['ignore', 'pipe', 'inherit'],
      });
      child.stdout.on('data', (chunk) => {
        out += chunk;
        process.stdout.write(chunk);
      });
      child.once('error', reject);
      child.once('close', resolve);
    });
    if (code !== expected) throw new SetUpError(`demo: expected exit code ${expected}, got ${code}`, 1);
    return out.trim();
  };
  const waitUntil = async (isDone, what) => {
    const startedAt = Date.now();
    while (!isDone()) {
      if (Date.now() - startedAt > 90_000) throw new SetUpError(`demo: ${what} did not happen in 90 s`, 1);
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
    print(`  ${what} after ${Date.now() - startedAt} ms`);
  };
  const isRunning = (name) => {
    try {
      return dockerQuietly('inspect', '-f', '{{.State.Status}}', name) === 'running';
    } catch {
      return false;
    }
  };
  const canSign = (process.env.PATH ?? '')
    .split(path.delimiter)
    .some((directory) => existsSync(path.join(directory, 'ssh-keygen')));
  let controller;
  try {
    execFileSync('git', ['init', '-q', '--bare', '-b', 'main', bare]);
    execFileSync('git', ['init', '-q', '-b', 'main', clone]);
    git('remote', 'add', 'origin', bare);

    title('1. A repository of plain Compose files is pushed');
    push(
      {
        'stacks/wlt-demo-shop/compose.yaml': WEB(1),
        'stacks/wlt-demo-shop/motd': 'hello\n',
        'stacks/wlt-demo-jobs/compose.yaml': JOBS('echo migrated'),
      },
      'Two stacks',
    );
    title('2. Preview the changes');
    await windlass(2, 'plan', '--detailed-exitcode');
    title('3. Apply them');
    await windlass(0, 'apply', '--yes');
    title('4. A second plan is empty');
    await windlass(0, 'plan', '--detailed-exitcode');
    title('5. A mounted file changes: only the service that mounts it is recreated, and the plan says why');
    push({ 'stacks/wlt-demo-shop/motd': 'hello again\n' }, 'Another greeting');
    await windlass(2, 'plan', '--detailed-exitcode');

    if (canSign) {
      title('   Set up a trust policy: destructive operations need two approvals');
      for (const name of ADMINS)
        execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-C', name, '-f', path.join(folder, name)]);
      for (const [key, value] of Object.entries({
        'user.name': 'Demo',
        'user.email': 'demo@localhost',
        'gpg.format': 'ssh',
      }))
        git('config', key, value);
      signAs('admin1');
      const admins = ADMINS.flatMap((name) => ['--admin', `${name}=${path.join(folder, `${name}.pub`)}`]);
      const anchor = await inClone('trust', 'init', ...admins, '--threshold', '2');
      writeFileSync(path.join(folder, 'windlass.yaml'), `apiVersion: windlass/v1\nkind: Controller\n${anchor}\n`);
      git('push', '-q', 'origin', 'HEAD:main');
    } else print('\n  (no ssh-keygen on this machine: skipping the steps that need signatures)');

    title('6. Start the controller: it deploys pushes and repairs drift');
    print('$ windlass run');
    controller = spawn(
      projectNode,
      [
        '--disable-warning=ExperimentalWarning',
        path.join(root, 'src/main.ts'),
        'run',
        '--source',
        bare,
        '--state',
        state,
        '--settle',
        '2s',
      ],
      { cwd: folder, env: projectEnvironment(), stdio: ['ignore', 'inherit', 'inherit'] },
    );
    const shop = 'wlt-demo-shop-site-1';
    const hasMotd = (text) => {
      try {
        return dockerQuietly('exec', shop, 'cat', '/motd') === text;
      } catch {
        return false;
      }
    };
    await waitUntil(() => hasMotd('hello again'), 'the new file is mounted');
    push({ 'stacks/wlt-demo-shop/compose.yaml': WEB(2) }, 'Version 2');
    await waitUntil(
      () => dockerQuietly('inspect', '-f', '{{.Config.Image}}', shop).endsWith(':2') && isRunning(shop),
      'version 2 runs',
    );
    await windlass(0, 'wait', 'wlt-demo-shop', '--for', 'Ready', '--revision', 'head', '--timeout', '30s');
    docker('kill', 'wlt-demo-shop-side-1');
    await waitUntil(() => isRunning('wlt-demo-shop-side-1'), 'the killed container runs again');

    title('7. A failing migration stops its own stack and nothing else');
    push({ 'stacks/wlt-demo-jobs/compose.yaml': JOBS('echo cannot migrate; exit 1') }, 'A bad migration');
    await windlass(1, 'wait', 'wlt-demo-jobs', '--for', 'Ready', '--revision', 'head', '--timeout', '8s');
    await windlass(0, 'get');
    push({ 'stacks/wlt-demo-jobs/compose.yaml': JOBS('echo migrated again') }, 'Fix the migration');
    await windlass(0, 'wait', 'wlt-demo-jobs', '--for', 'Ready', '--revision', 'head', '--timeout', '60s');

    title('8. A hook sequence: after each update the worker is stopped, reindexed and restarted');
    push(
      {
        'stacks/wlt-demo-jobs/stack.yaml': HOOKS,
        'stacks/wlt-demo-jobs/reindex.job.yaml': REINDEX,
        'stacks/wlt-demo-jobs/compose.yaml': JOBS('echo migrated once more'),
      },
      'Reindex after updates',
    );
    await windlass(0, 'wait', 'wlt-demo-jobs', '--for', 'Ready', '--revision', 'head', '--timeout', '60s');
    await windlass(0, 'hooks', 'show', 'wlt-demo-jobs');
    await windlass(0, 'history', 'wlt-demo-jobs', '--limit', '1');

    title('9. Back up the stack: its definition and its data');
    const notes = 'wlt-demo-shop-side-1';
    docker('exec', notes, 'sh', '-c', `printf '%s\\n' ${ORDERS.replaceAll('\n', ' ')} > /notes/orders`);
    const archive = await windlass(0, 'backup', 'wlt-demo-shop');

    title('10. An update is rehearsed on a copy of that backup, where its migration fails on a duplicate order');
    push(
      {
        'stacks/wlt-demo-shop/stack.yaml': REHEARSED,
        'stacks/wlt-demo-shop/migrate.job.yaml': MIGRATE('cat orders'),
        'stacks/wlt-demo-shop/compose.yaml': WEB(2, 'folders'),
      },
      'A folder for each order',
    );
    await windlass(0, 'wait', 'wlt-demo-shop', '--for', 'Stalled', '--revision', 'head', '--timeout', '90s');
    await windlass(0, 'history', 'wlt-demo-shop', '--limit', '2');
    const listNotes = () => docker('exec', notes, 'ls', '/notes').replaceAll('\n', ' ');
    print(`${listNotes()}    # the live data is untouched`);
    push({ 'stacks/wlt-demo-shop/migrate.job.yaml': MIGRATE('sort -u orders') }, 'Skip duplicate orders');
    await windlass(0, 'wait', 'wlt-demo-shop', '--for', 'Ready', '--revision', 'head', '--timeout', '90s');
    print(`${listNotes()}    # the fix passed its rehearsal and was deployed`);

    if (canSign) {
      title('11. A restore is requested in git and runs once, after two approvals');
      docker('exec', notes, 'sh', '-c', 'echo "oops" > /notes/orders');
      signAs('admin1');
      const flags = ['--archive', archive, '--reason', 'the orders were overwritten', '--id', 'orders', '--yes'];
      await inClone('request', 'restore', 'wlt-demo-shop', ...flags);
      signAs('admin2');
      await inClone('approve', 'orders', '--yes');
      git('push', '-q', 'origin', 'HEAD:main');
      await windlass(0, 'requests', 'orders');
      signAs('admin3');
      await inClone('approve', 'orders', '--yes');
      git('push', '-q', 'origin', 'HEAD:main');
      const readOrders = () => {
        try {
          return dockerQuietly('exec', notes, 'cat', '/notes/orders');
        } catch {
          return '';
        }
      };
      await waitUntil(() => readOrders() === ORDERS, 'the orders are back');
      await windlass(0, 'requests', 'orders');
    }
    await windlass(0, 'history');
  } finally {
    if (controller && controller.exitCode === null) {
      const ended = new Promise((resolve) => controller.once('close', resolve));
      controller.kill('SIGTERM');
      await ended;
    }
    for (const project of PROJECTS) {
      const label = `label=com.docker.compose.project=${project}`;
      const ids = dockerQuietly('ps', '-aq', '--filter', label).split('\n').filter(Boolean);
      if (ids.length > 0) dockerQuietly('rm', '-fv', ...ids);
      const volumes = dockerQuietly('volume', 'ls', '-q', '--filter', label).split('\n').filter(Boolean);
      if (volumes.length > 0) dockerQuietly('volume', 'rm', ...volumes);
      const networks = dockerQuietly('network', 'ls', '-q', '--filter', label).split('\n').filter(Boolean);
      if (networks.length > 0) dockerQuietly('network', 'rm', ...networks);
    }
    rmSync(folder, { recursive: true, force: true });
  }
  // The controller logs its shutdown, so this comes after the clean-up.
  print('\nDone. Try it on your own repository:  npm run windlass -- plan --source URL-OR-PATH');
  return 0;
});

// Records a state directory in which a release has stored secrets in clear. It needs a Docker engine with the test images.
// Usage: node scripts/pin-clear-secrets.ts CLONE/dist/main.js fixtures/clear-secrets/RELEASE.tar.gz
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { DatabaseSync } from 'node:sqlite';

const [program, output] = process.argv.slice(2).map((path) => resolve(path));
if (!program || !output) throw new Error("name the release's program and the file to write");
const FOLDER = '/tmp/windlass-pin-secrets';
const STACK = 'pin-clear';

const write = (path: string, text: string): void => writeFileSync(join(FOLDER, path), text);
const git = (...args: string[]): Buffer =>
  execFileSync('git', ['-c', 'user.name=Pin', '-c', 'user.email=pin@example.org', ...args], {
    cwd: join(FOLDER, 'fleet'),
  });
const windlass = (args: string, input = ''): string =>
  execFileSync(process.execPath, [program, ...args.split(' '), '--config', 'windlass.yaml'], {
    cwd: FOLDER,
    input,
    encoding: 'utf8',
  });

function setSecrets(version: number): void {
  for (const key of ['login', 'argument', 'label'])
    windlass(`vault set ${key} --scope stack/${STACK}`, `Clear${version}${key}$Tail${version}`);
}

for (const folder of [`fleet/${STACK}`, `overlay/${STACK}`, 'keys'])
  mkdirSync(join(FOLDER, folder), { recursive: true });
write(
  'windlass.yaml',
  `apiVersion: windlass/v1
kind: Controller
state: state
reconcile: { settle: 1s }
overlay: overlay
envFileDirectories: [${FOLDER}/keys]
sources: [{ url: fleet, ref: main }]
`,
);
write('keys/key', 'Clear1file-Tail1\n');
write(`overlay/${STACK}/.env`, `PHRASE='Clear1phrase "and" itsTail'\n`);
write(
  `fleet/${STACK}/stack.yaml`,
  `apiVersion: windlass/v1
kind: Stack
vars: { LOGIN: "ref+vault://login", ARGUMENT: "ref+vault://argument", LABEL: "ref+vault://label" }
hooks:
  test:
    - exec: { service: app, command: cat /run/secrets/key }
`,
);
write(
  `fleet/${STACK}/compose.yaml`,
  `services:
  app:
    image: windlass-test/busybox:1
    init: true
    network_mode: none
    command: sh -c "exec sleep 9999" \${ARGUMENT} \${PHRASE}
    environment: { LOGIN: "\${LOGIN}", LONG: "${'x'.repeat(390)}\${LOGIN}", PROMPT: "$$HOME" }
    labels: { proxy.users: "admin:\${LABEL}" }
    secrets: [key]
    volumes: ["data:/data"]
secrets: { key: { file: ${FOLDER}/keys/key } }
volumes: { data: {} }
`,
);
git('init', '-q', '-b', 'main', '--template=');
git('add', '.');
git('commit', '-q', '-m', 'Add a stack');
try {
  setSecrets(1);
  windlass('apply --yes');
  // A migration leaves such a copy.
  using database = new DatabaseSync(join(FOLDER, 'state/windlass.db'));
  database.exec(`VACUUM INTO '${FOLDER}/state/windlass.db.v1.bak'`);
  setSecrets(2);
  windlass('run --once');
  windlass(`hooks run ${STACK} test`);
  windlass(`backup ${STACK}`);
  // These values are resolved, but never deployed.
  setSecrets(3);
  windlass('plan');
  setSecrets(2);
  // The open connection keeps the write-ahead log, as a running controller does.
  const excluded = ['*-shm', 'reserve', 'settings.json'].map((name) => `--exclude=${name}`);
  execFileSync('tar', ['--owner=0', '--group=0', ...excluded, '-czf', output, '-C', FOLDER, '.']);
} finally {
  spawnSync('docker', ['compose', '-p', STACK, 'down', '--volumes', '-t', '0']);
  rmSync(FOLDER, { recursive: true });
}

// Commits that change a password, the owner of a volume or the place of an image's data, on the real engine.
import { afterEach, beforeEach, expect, it, onTestFinished } from 'vitest';
import { openDependencies } from '../../src/bootstrap/dependencies.ts';
import { docker, Fleet } from './fleet.ts';

const STACK = 'wlt-corrections';
const HEAD = 'apiVersion: windlass/v1\nkind: Stack\n';
const IDLE = 'network_mode: none, stop_grace_period: 0s';
let fleet: Fleet;

async function apply(files: Record<string, string>, code = 0): Promise<string> {
  if (Object.keys(files).length > 0) fleet.push(files);
  const { out, err, ...result } = await fleet.windlass('apply', STACK, '--yes');
  expect(result.code, out + err).toBe(code);
  return out + err;
}

beforeEach(() => {
  fleet = new Fleet();
  fleet.owns(STACK);
  fleet.removeLeftovers();
});
afterEach(() => fleet.dispose());

it('gives the postgres app a rotated password', async () => {
  const deps = await openDependencies({
    stateDir: fleet.state,
    source: { name: 'main', url: fleet.bare, ref: 'main' },
  });
  const logIn = (password: string): string =>
    docker(
      'exec',
      '-e',
      `PGPASSWORD=${password}`,
      `${STACK}-postgres-1`,
      'psql',
      '-h',
      STACK,
      '-U',
      'app',
      '-Atc',
      'select 1',
    );
  const rotated = `it's a \\ "pass" $word`;
  try {
    await deps.vault!.put('password', `stack/${STACK}`, 'the first one');
    await apply({ [`stacks/${STACK}.yaml`]: `${HEAD}app: postgres\nvars: { image: "windlass-test/postgres:15" }` });
    expect(logIn('the first one')).toBe('1');
    await deps.vault!.put('password', `stack/${STACK}`, rotated);
  } finally {
    await deps.close();
  }
  await apply({});
  expect(logIn(rotated)).toBe('1');
  expect(() => logIn('the first one')).toThrow(/authentication failed/);
});

it("corrects the owner of a volume's root, and reports the files that keep theirs", {
  tags: 'release-only',
}, async () => {
  const declare = (uid: number) => ({
    [`stacks/${STACK}.yaml`]: `${HEAD}app: store`,
    'apps/store/app.yaml': '{ apiVersion: windlass/v1, kind: App, version: "1" }',
    'apps/store/compose.yaml': `services:
  db: { image: "windlass-test/busybox:1", ${IDLE}, command: sleep 1d, volumes: ["data:/data:rw:0700:${uid}:${uid}", "empty:/empty:rw:0700:${uid}:${uid}"] }
volumes: { data: {}, empty: {} }`,
  });
  await apply(declare(26));
  docker('exec', '-u', '26', `${STACK}-db-1`, 'dd', 'if=/dev/zero', 'of=/data/rows', 'bs=1M', 'count=20');
  const output = await apply(declare(70));
  expect(docker('exec', `${STACK}-db-1`, 'stat', '-c', '%u', '/data', '/empty', '/data/rows')).toBe('70\n70\n26');
  expect(output).toContain(`warning: volume ${STACK}_data`);
  expect((await fleet.query('events', STACK)).out.match(/FilesKeepOwner/g)).toHaveLength(1);
});

it('refuses or names an image that moves its data to a volume of its own, until it is reverted', async () => {
  const tags = Object.entries({ old: '/db/data', new: '/db' }).map(([version, volume]) => {
    const id = docker('create', 'windlass-test/busybox:1', 'true');
    docker('commit', '-c', `VOLUME ${volume}`, id, `${STACK}:${version}`);
    docker('rm', id);
    return `${STACK}:${version}`;
  });
  onTestFinished(() => void docker('rmi', '-f', ...tags));
  const declare = (version: string, onDataLeft: string) => ({
    [`stacks/${STACK}/stack.yaml`]: `${HEAD}onDataLeft: ${onDataLeft}`,
    [`stacks/${STACK}/compose.yaml`]: `services:
  db: { image: "${STACK}:${version}", pull_policy: never, ${IDLE}, command: sleep 1d, volumes: ["data:/db/data"] }
volumes: { data: {} }`,
  });
  const listNamed = async (): Promise<string> => (await fleet.query('get', STACK)).out;
  await apply(declare('old', 'refuse'));
  docker('exec', `${STACK}-db-1`, 'touch', '/db/data/rows');
  expect(await apply(declare('new', 'refuse'), 1)).toContain('DATA_LEFT_BEHIND');
  await apply(declare('new', 'warn'));
  const own = docker('inspect', '-f', '{{range .Mounts}}{{.Name}} {{end}}', `${STACK}-db-1`).split(' ');
  onTestFinished(() => void docker('volume', 'rm', '-f', ...own));
  expect(await listNamed()).toContain(`${STACK}_data (/db/data)`);
  await apply(declare('old', 'warn'));
  expect(await listNamed()).not.toContain(`${STACK}_data (/db/data)`);
});

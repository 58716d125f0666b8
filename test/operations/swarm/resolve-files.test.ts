// How the configs, secrets and relative mounts of a Swarm stack are read, named and refused.
import { afterEach, beforeEach, expect, it } from 'vitest';
import { compose, encrypt, type Files, FilesFixture } from './files-fixture.ts';

const SEALED = await encrypt('sealed-value');
const EVERY_SOURCE: Files = {
  ...compose(
    'configs: [file, { source: inline, target: /etc/inline, mode: 0440, uid: "7" }]\n    secrets: [plain, variable, sealed, host, shared]',
    `configs: { file: { file: app.conf }, inline: { content: "$$HOME \${TOKEN}" } }
secrets:
  plain: { file: plain.txt }
  variable: { environment: TOKEN }
  sealed: { file: sealed.enc }
  host: { file: host.txt }
  shared: { external: true, name: tls-key }`,
  ),
  'app.conf': 'port 80',
  'plain.txt': 'plain-value',
  'sealed.enc': SEALED,
};

let fixture: FilesFixture;
beforeEach(() => {
  fixture = new FilesFixture();
});
afterEach(() => fixture.sim.dispose());

function declareEverySource(target: FilesFixture): void {
  target.secrets.set('token', 'first$token');
  target.declare('vars: { TOKEN: "ref+env://token" }');
  target.writeOverlay({ 'host.txt': 'host-value' });
  target.push(EVERY_SOURCE);
}

type Inspected = Awaited<ReturnType<FilesFixture['inspect']>>;
const listRenamed = (before: Inspected, after: Inspected): string[] =>
  Object.keys(before.files)
    .filter((target) => before.files[target]?.name !== after.files[target]?.name)
    .sort();

it('reads every source, keeps the targets, and stores no secret', async () => {
  declareEverySource(fixture);
  expect((await fixture.inspect()).files).toMatchObject({
    file: { kind: 'config', name: expect.stringMatching(/^shop_file-[0-9a-f]{16}$/), content: 'port 80', mode: 0o444 },
    '/etc/inline': { kind: 'config', content: '$HOME first$token', mode: 0o440, uid: '7' },
    plain: { kind: 'secret', content: 'plain-value' },
    variable: { content: 'first$token' },
    sealed: { content: 'sealed-value' },
    host: { content: 'host-value' },
    shared: { name: 'tls-key', content: undefined },
  });
  const { desired } = await fixture.resolve();
  expect(JSON.stringify(desired)).not.toMatch(/-value|\$token/);
  expect(desired.decrypted).toBeUndefined();
  expect(desired.swarm?.files.filter((file) => file.contentDigest).map(({ key }) => key)).toEqual(['file']);
  expect(fixture.sim.hidden).toContain('host-value');
});

it('renames only the files whose content changed', async () => {
  declareEverySource(fixture);
  const first = await fixture.inspect();
  fixture.secrets.set('token', 'second-token');
  fixture.writeOverlay({ 'host.txt': 'another-host-value' });
  const second = await fixture.inspect();
  expect(listRenamed(first, second)).toEqual(['/etc/inline', 'host', 'variable']);
  fixture.push({ 'app.conf': 'port 81', 'sealed.enc': await encrypt('another') });
  expect(listRenamed(second, await fixture.inspect())).toEqual(['file', 'sealed']);
});

it('keys the names of private content with the state folder', async () => {
  const other = new FilesFixture(2);
  try {
    other.sim.deps.state.controller.salt.put('another-salt');
    for (const target of [fixture, other]) declareEverySource(target);
    expect(listRenamed(await fixture.inspect(), await other.inspect())).toEqual([
      '/etc/inline',
      'host',
      'plain',
      'variable',
    ]);
  } finally {
    other.sim.dispose();
  }
});

it('turns read-only files and folders into configs, and passes host paths on', async () => {
  fixture.modes.set('run.sh', '100755').set('conf/link', '120000');
  fixture.writeOverlay({ 'cert.pem': 'host-value' });
  fixture.push({
    ...compose(
      'volumes: ["./run.sh:/run.sh:ro", "./conf:/conf/:ro", "./cert.pem:/cert:ro", "/srv:/srv", "/logs:/conf/logs"]',
    ),
    'run.sh': 'true',
    'conf/a $b/c': 'nested',
    'conf/link': 'a $b/c',
    'conf/key.enc': SEALED,
    'conf/.gitkeep': '',
    'conf/logs/hidden': '',
  });
  const { files, mounts } = await fixture.inspect();
  expect(
    Object.fromEntries(Object.entries(files).map(([at, file]) => [at, [file.kind, file.content, file.mode]])),
  ).toEqual({
    '/run.sh': ['config', 'true', 0o555],
    '/conf/a $b/c': ['config', 'nested', 0o444],
    '/conf/link': ['config', 'nested', 0o444],
    '/conf/key.enc': ['secret', 'sealed-value', 0o444],
    '/cert': ['secret', 'host-value', 0o444],
  });
  expect(mounts.map(({ Type, Source, Target }) => [Type, Source, Target]).sort()).toEqual([
    ['bind', '/logs', '/conf/logs'],
    ['bind', '/srv', '/srv'],
    ['tmpfs', undefined, '/conf'],
  ]);
});

it('leaves a SOPS file encrypted for a service that decrypts it itself', async () => {
  fixture.push({ ...compose('volumes: ["./key:/key:ro"]\n    x-windlass: { decrypt: false }'), key: SEALED });
  expect((await fixture.inspect()).files['/key']).toMatchObject({ kind: 'config', content: SEALED });
});

it('refuses each mount that cannot work, at its line', async () => {
  const mounts = ['./a:/writable', './data:/untracked:ro', '../../up:/outside:ro', './many:/many:ro'];
  fixture.push({
    ...compose(
      [
        'volumes:',
        ...[...mounts, './empty:/empty:ro', './large:/large:ro', 'bound:/bound'].map((line) => `- ${line}`),
      ].join('\n    '),
      'volumes: { bound: { driver_opts: { type: none, o: bind, device: ./data } } }',
    ),
    ...Object.fromEntries(Array.from({ length: 101 }, (_, index) => [`many/${index}`, 'x'])),
    a: 'x',
    empty: '',
    large: 'x'.repeat(1000 * 1024),
  });
  expect(
    (await fixture.diagnose())
      .map(({ code, place }) => [place?.line, code])
      .sort((a, b) => Number(a[0]) - Number(b[0])),
  ).toEqual([
    [5, 'SWARM_MOUNT_REFUSED'],
    [6, 'SWARM_MOUNT_REFUSED'],
    [7, 'SWARM_MOUNT_REFUSED'],
    [8, 'SWARM_MOUNT_REFUSED'],
    [9, 'SWARM_FILE_INVALID'],
    [10, 'SWARM_FILE_INVALID'],
    [12, 'SWARM_MOUNT_REFUSED'],
  ]);
});

it('refuses each secret that has no usable content, at its line', async () => {
  fixture.push({
    ...compose(
      'secrets: [a, b, c, d, e, fits]',
      `secrets:
  a: { file: missing }
  b: { file: folder }
  c: { environment: UNSET }
  d: { file: large }
  e: { file: ${JSON.stringify(import.meta.filename)} }
  fits: { file: fits }`,
    ),
    'folder/a': 'x',
    large: 'x'.repeat(500 * 1024),
    fits: 'x'.repeat(500 * 1024 - 1),
  });
  expect((await fixture.diagnose()).map(({ code, place }) => [place?.line, code])).toEqual([
    [6, 'REFERENCE_MISSING'],
    [7, 'SWARM_FILE_INVALID'],
    [8, 'SWARM_FILE_INVALID'],
    [9, 'SWARM_FILE_INVALID'],
    [10, 'HOST_FILE_REFUSED'],
  ]);
});

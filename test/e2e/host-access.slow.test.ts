// `hostAccess` with the real Compose and engine: each way to the host is refused, and an ordinary stack deploys.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { containersOf, docker, Fleet } from './fleet.ts';

const NAME = `wlt-confined${process.pid}`;
const IMAGE = 'windlass-test/busybox:1';
const IDLE = { image: IMAGE, command: ['sleep', '1d'], stop_signal: 'SIGKILL', network_mode: 'none' };
const build = (keys) => ({ build: { context: '.', ...keys } });

/** Each is a service of the same name. */
const SERVICES = {
  privileged: { privileged: true },
  capability: { cap_add: ['CHOWN', 'sys_admin'] },
  'all-capabilities': { cap_add: ['ALL'] },
  seccomp: { security_opt: ['seccomp=unconfined'] },
  'system-paths': { security_opt: ['systempaths=unconfined'] },
  'privileged-start': { post_start: [{ command: 'true', privileged: true }] },
  'privileged-stop': { pre_stop: [{ command: 'true', privileged: true }] },
  runtime: { runtime: 'other' },
  annotation: { annotations: { 'org.systemd.property.CPUWeight': '1' } },
  network: { network_mode: 'host' },
  'foreign-network': { network_mode: 'container:other' },
  pid: { pid: 'host' },
  'foreign-pid': { pid: 'container:other' },
  ipc: { ipc: 'host' },
  uts: { uts: 'host' },
  userns: { userns_mode: 'host' },
  cgroup: { cgroup: 'host' },
  'cgroup-parent': { cgroup_parent: 'system.slice' },
  device: { devices: ['/dev/zero:/dev/disk'] },
  'device-rule': { device_cgroup_rules: ['b *:* rwm'] },
  gpu: { gpus: 'all' },
  reservation: { deploy: { resources: { reservations: { devices: [{ capabilities: ['gpu'] }] } } } },
  socket: { volumes: ['/var/run/docker.sock:/socket:ro'] },
  'api-socket': { use_api_socket: true },
  root: { volumes: ['/:/host'] },
  'long-syntax': { volumes: [{ type: 'bind', source: '/etc', target: '/host', read_only: true }] },
  home: { volumes: ['~/.ssh:/host'] },
  // biome-ignore lint/suspicious/noTemplateCurlyInString: a Compose variable
  variable: { volumes: ['${FOLDER:-/etc}:/host'] },
  inherited: { extends: { file: 'base.yaml', service: 'base' } },
  'foreign-volumes': { volumes_from: ['container:other'] },
  'log-driver': { logging: { driver: 'syslog' } },
  context: build({ context: '/etc' }),
  dockerfile: build({ dockerfile: '/etc/hostname' }),
  'other-context': build({ additional_contexts: { host: '/etc' } }),
  layout: build({ additional_contexts: { host: 'oci-layout:///srv' } }),
  'build-network': build({ network: 'host' }),
  'build-privileged': build({ privileged: true }),
  entitlement: build({ entitlements: ['security.insecure'] }),
  ssh: build({ ssh: ['default'] }),
  'cache-from': build({ cache_from: ['type=local,src=/srv'] }),
  'cache-to': build({ cache_to: ['type=local,dest=/srv'] }),
};
const RESOURCES = {
  volumes: {
    bound: { driver_opts: { type: 'none', o: 'bind', device: '/' } },
    disk: { driver_opts: { type: 'ext4', device: '/dev/sda1' } },
    plugin: { driver: 'local-persist' },
    external: { external: true },
    renamed: { name: 'other_data' },
  },
  networks: {
    outside: { external: true, name: 'host' },
    macvlan: { driver: 'macvlan' },
    bridged: { driver_opts: { 'com.docker.network.bridge.name': 'br0' } },
  },
  configs: { passwd: { file: '/etc/passwd' } },
  secrets: { hostname: { file: '/etc/hostname' } },
};
const JOBS = { absolute: '/etc:/host', relative: '../../..:/host:ro', tilde: '~:/host' };

const json = JSON.stringify;
const declareStack = (settings = {}) => json({ apiVersion: 'windlass/v1', kind: 'Stack', ...settings });
const declareJob = (volume) =>
  json({ apiVersion: 'windlass/v1', kind: 'Job', image: IMAGE, command: ['true'], volumes: [volume] });

let fleet: Fleet;
const configure = (settings) =>
  writeFileSync(join(fleet.dir, 'windlass.yaml'), json({ apiVersion: 'windlass/v1', kind: 'Controller', ...settings }));
const push = (stack, files) =>
  fleet.push(Object.fromEntries(Object.entries(files).map(([path, text]) => [`stacks/${stack}/${path}`, text])));
const pushServices = (services, files = {}) => push(NAME, { 'compose.yaml': json({ services }), ...files });

async function listRefusals(): Promise<string[]> {
  const { out, err } = await fleet.query('validate');
  const errors = [...(out + err).matchAll(/error\W+([A-Z_]+)\W+(.*)/g)];
  return errors.map(([line, code, summary]) => (code === 'HOST_ACCESS_REFUSED' ? summary : line));
}

async function expectRefusal(reason: string, ...command: string[]): Promise<void> {
  const before = containersOf(NAME);
  const { code, out, err } = await fleet.query(...(command.length > 0 ? command : ['apply', '--yes']));
  expect(out + err).toContain(reason);
  expect(code).not.toBe(0);
  expect(containersOf(NAME)).toEqual(before);
}

async function apply(): Promise<void> {
  const { code, out, err } = await fleet.query('apply', '--yes');
  expect(code, out + err).toBe(0);
}

beforeAll(() => {
  fleet = new Fleet({ settle: '200ms' });
});
beforeEach(() => void fleet.push({ [`stacks/${NAME}`]: null }));
afterAll(() => fleet.dispose());

it('refuses each way to the host, unless the stack is listed or the setting is off', async () => {
  const user = {
    image: IMAGE,
    volumes: Object.keys(RESOURCES.volumes).map((key) => `${key}:/${key}`),
    networks: Object.keys(RESOURCES.networks),
    configs: ['passwd'],
    secrets: ['hostname'],
  };
  const services = Object.entries(SERVICES).map(([name, keys]) => [name, { image: `${IMAGE}-${name}`, ...keys }]);
  push(NAME, {
    'compose.yaml': json({ services: { ...Object.fromEntries(services), user }, ...RESOURCES }),
    'base.yaml': json({ services: { base: { privileged: true } } }),
    Dockerfile: `FROM ${IMAGE}\n`,
    'stack.yaml': declareStack({ hooks: { pre_backup: Object.keys(JOBS).map((job) => ({ job })) } }),
    ...Object.fromEntries(Object.entries(JOBS).map(([name, volume]) => [`${name}.job.yaml`, declareJob(volume)])),
  });
  configure({ hostAccess: { allow: [`${NAME}@other`] } });
  const found = await listRefusals();
  const refused = found.map((summary) => summary.split(' ', 2).join(' '));
  const expected = Object.entries({ services: SERVICES, ...RESOURCES, jobs: JOBS }).flatMap(([section, entries]) =>
    Object.keys(entries).map((name) => `${section.slice(0, -1)} ${name}`),
  );
  expect(refused.sort(), found.join('\n')).toEqual(expected.sort());

  const grants = {
    paths: ['/etc:ro', '/etc/passwd:ro'],
    devices: ['/dev/zero', 'gpus'],
    capabilities: ['SYS_ADMIN'],
    namespaces: ['uts'],
    volumes: ['other_data'],
  };
  configure({ hostAccess: { grants: { [NAME]: grants, other: { paths: ['/'] } } } });
  const remaining = await listRefusals();
  const admitted = found.filter((summary) => !remaining.includes(summary)).map((summary) => summary.split(' ')[1]);
  expect(admitted.sort()).toEqual([
    'capability',
    'device',
    'gpu',
    'long-syntax',
    'passwd',
    'renamed',
    'reservation',
    'uts',
  ]);

  for (const settings of [{}, { hostAccess: { allow: [NAME] } }, { hostAccess: { allow: [`${NAME}@local`] } }]) {
    configure(settings);
    expect(await listRefusals()).toEqual([]);
  }
});

const REMOTE = 'https://127.0.0.1:9/fleet.git';

it.each([REMOTE, { Path: REMOTE }, { Path: REMOTE, PATH: [] }])(
  'refuses the include %j before Compose fetches it',
  async (item) => {
    configure({ hostAccess: { allow: [] } });
    push(NAME, { 'compose.yaml': json({ include: [item], services: { app: IDLE } }) });
    expect(await listRefusals()).toEqual([expect.stringContaining('remote file')]);
  },
);

it('refuses a stack that was resolved before the setting was made', async () => {
  configure({});
  pushServices({ app: { ...IDLE, pid: 'host' } });
  expect((await fleet.query('plan')).code).not.toBe(1);
  configure({ hostAccess: { allow: [] } });
  await expectRefusal("uses the host's process namespace");
});

it('keeps the overlay to the folder of the stack, without the files of the controller', async () => {
  const overlay = join(fleet.dir, 'checkout');
  for (const folder of ['shared', `stacks/${NAME}/own`, `stacks/${NAME}/keys`]) {
    mkdirSync(join(overlay, folder), { recursive: true });
    writeFileSync(join(overlay, folder, 'file'), '');
  }
  const trust = { revokedFile: join(overlay, `stacks/${NAME}/keys/file`) };
  configure({ overlay, trust, hostAccess: { allow: [] } });
  pushServices({ app: { ...IDLE, volumes: ['./own:/own', './keys:/keys', '../../shared:/shared'] } });
  expect((await listRefusals()).sort()).toEqual([
    expect.stringMatching(/shared, which is outside its own folder/),
    expect.stringMatching(/keys, which has files of the controller/),
  ]);
});

it('deploys an ordinary stack, and refuses the links that it could mount later', async () => {
  configure({ overlay: 'none', hostAccess: { allow: [] } });
  const app = {
    ...IDLE,
    volumes: ['./data:/data', './app.conf:/app.conf:ro', '/cache'],
    cap_drop: ['ALL'],
    cap_add: ['CHOWN'],
    security_opt: ['no-new-privileges:true'],
    logging: { driver: 'local' },
  };
  pushServices({ app }, { 'app.conf': '' });
  await apply();
  const outside = join(fleet.dir, 'outside');
  mkdirSync(outside);
  docker('exec', `${NAME}-app-1`, 'ln', '-s', outside, '/data/link');

  pushServices({ app: { ...IDLE, volumes: ['./data/later:/data'] } });
  await expectRefusal(`inside the writable ${fleet.state}/stacks/${NAME}/tree/stacks/${NAME}/data of ${NAME}-app-1`);
  pushServices({ app: { ...IDLE, volumes: ['./data/link/below:/data'] } });
  docker('rm', '--force', '--volumes', `${NAME}-app-1`);
  await expectRefusal('data/link/below through a link');

  pushServices({ app });
  await apply();
  const hooks = (action) => declareStack({ hooks: { test: [action] } });
  push(NAME, { 'stack.yaml': hooks({ job: 'peek' }), 'peek.job.yaml': declareJob('./data/link:/data') });
  await apply();
  await expectRefusal('inside the writable', 'stack', 'test', NAME);
  push(NAME, { 'stack.yaml': hooks({ http: { url: 'http://127.0.0.1:9/' } }), 'peek.job.yaml': null });
  await apply();
  await expectRefusal('is no port of', 'stack', 'test', NAME);
});

it('deploys with a granted path, and refuses it once the grant is gone', async () => {
  const media = join(fleet.dir, 'media');
  mkdirSync(media);
  configure({ hostAccess: { grants: { [NAME]: { paths: [`${media}:ro`] } } } });
  pushServices({ app: { ...IDLE, volumes: ['./data:/data', '/cache', `${media}:/media:ro`] } });
  await apply();
  configure({ hostAccess: { grants: {} } });
  await expectRefusal(`"${media}:ro" to \`hostAccess.grants.${NAME}.paths\``);
});

it('refuses a build that would replace a helper image', async () => {
  configure({ archives: { helperImage: `${NAME}-tools` }, hostAccess: { allow: [] } });
  for (const keys of [{ image: 'windlass-helper:test' }, build({ tags: [`docker.io/library/${NAME}-tools:latest`] })]) {
    const app = { ...IDLE, image: `${NAME}-app`, ...build(), ...keys, volumes: ['./data:/data'] };
    pushServices({ app }, { Dockerfile: `FROM ${IMAGE}\n` });
    await expectRefusal('which runs with access to the host');
  }
});

// Previews of stacks with private inputs. Each is judged by the plan that the controller makes after the merge.
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: these are Compose's variables
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, expect, it, vi } from 'vitest';
import type { Change } from '../../../src/core/diff/change.ts';
import { previewMerge } from '../../../src/operations/preview/preview-merge.ts';
import { getEvaluatedStack } from '../../../src/operations/resolve/evaluated-stack.ts';
import { everyNth, sweep } from '../../sweep.ts';
import { deployFleet, encrypt, type Files, IMAGE, SECRET, stackFile } from './preview-fixture.ts';

const inShop = (files: Files): Files =>
  Object.fromEntries(Object.entries(files).map(([name, text]) => [`stacks/shop/${name}`, text]));
const project = (web: object, rest: object = {}, db: object = {}): Files => ({
  'compose.yaml': JSON.stringify({ services: { web: { image: IMAGE, ...web }, db: { image: IMAGE, ...db } }, ...rest }),
});
const summarize = (changes: readonly Change[] = []) => changes.map(({ repair, service }) => `${repair} ${service}`);

async function deployShop(files: Files, overlay: Files) {
  let folder = '';
  const write = (hostFiles: Files): void => {
    for (const [path, text] of Object.entries(hostFiles)) {
      mkdirSync(dirname(join(folder, path)), { recursive: true });
      writeFileSync(join(folder, path), text?.replaceAll('OVERLAY', folder) ?? '');
    }
  };
  const fleet = await deployFleet(inShop({ 'stack.yaml': stackFile('onDataLeft: refuse'), ...files }), (sim) => {
    folder = join(sim.dir, 'overlay');
    write({ keep: '', ...inShop(overlay) });
    sim.useOverlay(folder);
  });
  const { sim, open, push, secretReads } = fleet;
  expect(sim.deps.store.applied('shop')).not.toBeNull();
  async function preview(changes: Files) {
    const input = await open(inShop(changes))();
    const reads = [vi.spyOn(sim.deps.hostFiles, 'read'), vi.spyOn(sim.deps.hostFiles, 'walk')];
    for (const spy of reads) spy.mockClear();
    secretReads.length = 0;
    const report = await previewMerge(input);
    expect([...secretReads, ...reads.flatMap((spy): unknown[] => spy.mock.calls)]).toEqual([]);
    return report?.stacks[0];
  }
  async function merge(changes: Files) {
    push(inShop(changes));
    const [evaluation] = await sim.evaluate();
    return evaluation;
  }
  return { ...fleet, preview, merge, write };
}

const DOTENV = `PASSWORD=${SECRET}\nPORT=8443\nDATA=OVERLAY/tank\nREGISTRY=registry.private\nNET=private-net\nCONF=./conf\nDEBUG=true\nURL=$BASE/app\n`;
const WEB = {
  environment: { PASSWORD: '$PASSWORD', URL: '$URL', DEBUG: '$DEBUG', MODE: '${MODE:-a}', NET: '${NET:-a}' },
  ports: ['$PORT:80'],
  volumes: ['$DATA/web:/media', './data:/data', '$CONF/web.conf:/web.conf:ro'],
  networks: ['front'],
  secrets: ['token'],
};
const REST = { networks: { front: { name: '$NET' } }, secrets: { token: { file: 'token' } } };
const DB = { env_file: ['db.env', 'sops.env'], user: 'a', volumes: ['./key.env:/key:ro'] };
const withWeb = (web: object): Files => project({ ...WEB, ...web }, REST, DB);
const withEnvironment = (values: object): Files => withWeb({ environment: { ...WEB.environment, ...values } });
const SOPS = { SOPS_PASSWORD: SECRET, WORKERS: '2', VERBOSE: 'true' };
const FILES = {
  ...withWeb({}),
  'conf/web.conf': 'a',
  'sops.env': encrypt(SOPS),
  'key.env': encrypt({ KEY: SECRET }),
};
const OVERLAY = { '.env': DOTENV, 'db.env': `HOST_ONLY_NAME=${SECRET}\n`, token: SECRET, 'data/orders': '42' };

describe.each(['compose', 'swarm'])('on %s', (runtime) => {
  const settings = (base = 'a') => stackFile(`onDataLeft: refuse\nruntime: ${runtime}\nvars: { BASE: ${base} }`);
  const adapt = (files: Files): Files =>
    runtime === 'compose' || !files['compose.yaml']
      ? files
      : { ...files, 'compose.yaml': files['compose.yaml'].replace('"./data:/data",', '') };
  const deploy = () => deployShop(adapt({ ...FILES, 'stack.yaml': settings() }), OVERLAY);

  it.each<[string, Files, readonly string[]]>(
    sweep(
      [
        ['a file that nothing uses', { 'notes.txt': 'a' }, []],
        ['an image', withWeb({ image: '$REGISTRY/web:2' }), ['web']],
        ['one more port', withWeb({ ports: ['9000:90', '$PORT:80'] }), ['web']],
        ['the default of an unset variable', withEnvironment({ MODE: '${MODE:-b}' }), ['web']],
        ['the default of a variable that the host sets', withEnvironment({ NET: '${NET:-b}' }), []],
        ['a switch that becomes a literal', withEnvironment({ DEBUG: 'false' }), ['web']],
        ['a dropped env file', project(WEB, REST, { ...DB, env_file: ['sops.env'] }), ['db']],
        ['an encrypted value', { 'sops.env': encrypt({ ...SOPS, SOPS_PASSWORD: 'rotated-password' }) }, ['db']],
        ['an encrypted count', { 'sops.env': encrypt({ ...SOPS, WORKERS: '3' }) }, ['db']],
        ['an encrypted switch', { 'sops.env': encrypt({ ...SOPS, VERBOSE: 'false' }) }, ['db']],
        ['a mounted encrypted file', { 'key.env': encrypt({ KEY: 'rotated-key' }) }, ['db']],
      ],
      everyNth(3),
    ),
  )('predicts the change of %s', async (_, changes, services) => {
    const { preview, merge } = await deploy();
    const report = await preview(adapt(changes));
    const real = await merge(adapt(changes));
    expect(real?.kind).toBe('evaluated');
    const { diff } = getEvaluatedStack(real!)!;
    expect(diff.changes.map(({ service }) => service)).toEqual(services);
    expect(summarize(report?.diff?.changes)).toEqual(summarize(diff.changes));
    expect(report).toMatchObject({ outcome: services.length > 0 ? 'changed' : 'unchanged', risks: [], warnings: [] });
    expect(JSON.stringify(report)).not.toMatch(/canary|\b8443\b|tank|private|HOST_ONLY_NAME|unread/);
  });

  it('notices a change to a file of git that a private variable selects', async () => {
    const report = await (await deploy()).preview({ 'conf/web.conf': 'b' });
    expect(report?.outcome).toBe('changed');
    expect(summarize(report?.diff?.changes)).toEqual(runtime === 'compose' ? ['recreate web'] : []);
  });

  it('answers a right and a wrong guess alike', async () => {
    const { preview } = await deploy();
    const guess = async (value: string) => {
      const web = { ...WEB, environment: { ...WEB.environment, PASSWORD: value } };
      const db = { ...DB, environment: { HOST_ONLY_NAME: value, SOPS_PASSWORD: value } };
      const files = { ...project(web, { ...REST, secrets: { token: { file: 'guess' } } }, db), guess: value };
      const report = await preview(adapt(files));
      // The comment names only the keys of these fields.
      const changes = report?.diff?.changes.map(({ fields, ...change }) => [change, fields.map(({ path }) => path)]);
      return { ...report, diff: changes };
    };
    const right = await guess(SECRET);
    expect(right.diff).toHaveLength(2);
    expect(await guess('wrong-guess')).toEqual(right);
  });

  it('shows a variable in place of its value', async () => {
    const report = await (await deploy()).preview(adapt(withWeb({ image: '$REGISTRY/web:2', user: '$DEBUG:$NET' })));
    expect(report?.diff?.changes[0]?.fields).toEqual([
      { path: 'image', before: IMAGE, after: '${REGISTRY}/web:2' },
      { path: 'user', before: null, after: '${DEBUG}:${NET}' },
    ]);
  });

  it('fails a misspelled key and a missing variable', async () => {
    const { preview } = await deploy();
    expect((await preview(adapt(withWeb({ imag: 'a' }))))?.outcome).toBe('invalid');
    expect((await preview(adapt(withWeb({ user: '${ABSENT:?}' }))))?.outcome).toBe('invalid');
  });
});

it('stores no value in the outline of a file', async () => {
  const { sim } = await deployShop(FILES, { ...OVERLAY, 'db.env': 'KEY=-----BEGIN\nMIIEvQIBADANBg==\nB=abc$def\n' });
  const outlines = JSON.stringify(sim.deps.state.source.envOutlines.list());
  expect(outlines).toContain('PASSWORD');
  expect(outlines).not.toMatch(/canary|"8443"|tank|private|MIIE|def|true/);
});

it('still refuses to leave data behind, but not if a private value decides', async () => {
  const { preview } = await deployShop(FILES, OVERLAY);
  const mount = (source: string) => withWeb({ volumes: WEB.volumes.with(1, `${source}:/data`) });
  expect(await preview(mount('./other'))).toMatchObject({
    outcome: 'blocked',
    risks: [{ kind: 'data', summary: expect.stringContaining('./stacks/shop/data') }],
  });
  expect((await preview(mount('$DATA/other')))?.outcome).toBe('not-previewed');
});

it('does not call a service unchanged whose switch becomes a literal', async () => {
  const { preview } = await deployShop(project({ read_only: '$LOCKED' }), { '.env': 'LOCKED=false\n' });
  expect((await preview(project({ read_only: true })))?.outcome).toBe('changed');
});

it('keeps the services and the name that host files choose', async () => {
  const { preview } = await deployShop(project({}, {}, { profiles: ['all'] }), {
    '.env': 'COMPOSE_PROFILES=all\n',
    'compose.override.yaml': `services: { extra: { image: "${IMAGE}" }, web: { user: host } }`,
  });
  const report = await preview(project({}, {}, { profiles: ['all'], user: 'b' }));
  expect(summarize(report?.diff?.changes)).toEqual(['recreate db']);
  expect(report?.notes).toEqual(expect.arrayContaining([expect.stringContaining('compose.override.yaml')]));
});

it('follows a variable to an env file only if git has its value', async () => {
  const files = { ...project({ env_file: '${STAGE:-a}.env' }), 'a.env': 'A=1\n' };
  const known = await deployShop(files, { '.env': 'OTHER=a\n' });
  expect(summarize((await known.preview({ 'a.env': 'A=2\n' }))?.diff?.changes)).toEqual(['recreate web']);
  const chosen = await deployShop(files, { '.env': 'STAGE=a\n' });
  expect((await chosen.preview({ 'a.env': 'A=2\n' }))?.outcome).toBe('not-previewed');
});

it('plans a held stack, and its revert, against what runs', async () => {
  const { sim, preview, merge } = await deployShop(FILES, OVERLAY);
  sim.deps.store.putHold('shop', { kind: 'suspended', reason: '', sinceMs: 0, untilMs: 0, service: '' });
  const pending = withWeb({ environment: {} });
  await merge(pending);
  const bump = await preview(project({ ...WEB, environment: {} }, REST, { ...DB, user: 'b' }));
  expect(summarize(bump?.diff?.changes)).toEqual(['recreate db', 'recreate web']);
  expect((await preview(withWeb({})))?.outcome).toBe('unchanged');
  const guess = async (PASSWORD: string) => (await preview(withWeb({ environment: { PASSWORD } })))?.diff;
  expect(await guess(SECRET)).toEqual(await guess('wrong-guess'));
});

it('plans a new stack whose .env waits in the overlay', async () => {
  const { open, write } = await deployShop(project({}), {});
  write({ 'stacks/blog/.env': DOTENV });
  const text = `services:\n  web:\n    image: a\n    ports: ["\${PORT:?}:80"]\n    volumes:\n      - \${DATA}/a:/a\n`;
  expect((await previewMerge(await open({ 'stacks/blog/compose.yaml': text })()))?.stacks).toMatchObject([
    { outcome: 'changed', risks: [{ kind: 'access', summary: expect.stringContaining('${DATA}/a') }], warnings: [] },
  ]);
});

describe('of a confined stack', () => {
  const volumes = ['$CONF/web.conf:/web.conf:ro', './data:/data'];
  async function deployConfined() {
    const fleet = await deployShop({ ...project({ volumes }), 'conf/web.conf': 'a' }, { '.env': 'CONF=./conf\n' });
    Object.assign(fleet.sim.deps.settings, { hostAccess: { allow: [], controllerPaths: [], helperImages: [] } });
    return fleet;
  }

  it('does not take a placeholder for a host path', async () => {
    const { preview, merge } = await deployConfined();
    const bump = project({ volumes, image: 'windlass-test/busybox:2' });
    expect((await preview(bump))?.outcome).toBe('changed');
    expect((await merge(bump))?.kind).toBe('evaluated');
  });

  it.each([{ volumes: [...volumes, '/etc:/host'] }, { volumes, privileged: true }])('refuses %j', async (web) => {
    const { preview, merge } = await deployConfined();
    expect(JSON.stringify(await preview(project(web)))).toContain('HOST_ACCESS_REFUSED');
    expect(await merge(project(web))).toMatchObject({ diagnostics: [{ code: 'HOST_ACCESS_REFUSED' }] });
  });

  it('refuses a mount through a link in git', async () => {
    const { merge } = await deployConfined();
    const evaluation = await merge({ ...project({ volumes: ['./link:/link'] }), link: '\0link:conf' });
    expect(evaluation).toMatchObject({ kind: 'refused', fault: { code: 'HOST_ACCESS_REFUSED' } });
  });
});

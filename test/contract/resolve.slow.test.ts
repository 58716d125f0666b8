// The resolve pipeline against the real `docker compose config`. The engine and the git source are simulated.
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { openCompose } from '../../src/adapters/docker/compose/commands.ts';
import { run } from '../../src/adapters/process/run.ts';
import { Fault } from '../../src/core/fault.ts';
import { evaluateEnvFile, withoutUnset } from '../../src/core/render/interpolation.ts';
import { InvalidStack } from '../../src/operations/resolve/invalid-stack.ts';
import { maskModel } from '../../src/operations/resolve/mask-model.ts';
import type { Resolved } from '../../src/operations/resolve/resolved.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

type Files = Record<string, string>;

const LFS = `version https://git-lfs.github.com/spec/v1\noid sha256:${'a'.repeat(64)}\nsize 8\n`;
let sim: SimEnvironment;
let overlay: string;

const app = (fields: string, rest = ''): Files => ({
  'shop/compose.yaml': `${rest}\nservices: { app: { image: "windlass-test/busybox:1", ${fields} } }`,
});
const stackFile = (fields: string): Files => ({
  'shop/stack.yaml': `{ apiVersion: windlass/v1, kind: Stack, ${fields} }`,
});

function writeHost(files: Files): void {
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(overlay, path)), { recursive: true });
    writeFileSync(join(overlay, path), text);
  }
}

function restart(): void {
  sim.hidden.length = 0;
  sim.useOverlay(overlay, [join(sim.dir, 'allowed')]);
  const compose = openCompose({
    run,
    environment: process.env,
    host: { url: `unix://${sim.dir}/no-engine.sock`, certificates: null },
    limits: { resolveMs: 60_000, upMs: 1, buildMs: 1, modelBytes: 2 ** 20 },
  });
  vi.spyOn(sim.deps.engine, 'resolve').mockImplementation(compose.resolve);
}

async function resolve(): Promise<Resolved> {
  const snapshot = await sim.ctx.reader.read(await sim.source.fetch());
  const stack = snapshot.fleet.stacks.get('shop');
  if (!stack) throw new InvalidStack(snapshot.fleet.broken.get('shop') ?? []);
  return sim.ctx.resolver.resolve(stack, snapshot);
}

/** The codes of the errors, or else of the warnings with a `?` in front. */
async function diagnose(): Promise<string[]> {
  try {
    return (await resolve()).diagnostics.map(({ code }) => `?${code}`);
  } catch (error) {
    if (!(error instanceof InvalidStack)) throw error;
    return error.diagnostics.map(({ code }) => code);
  }
}

const environmentOf = async (service = 'app'): Promise<Files> =>
  JSON.parse((await (await resolve()).model()).text).services[service].environment;

beforeEach(() => {
  sim = new SimEnvironment();
  overlay = join(sim.dir, 'checkout');
  writeHost({ 'README.md': '' });
  restart();
});
afterEach(() => sim.dispose());

describe('diagnostics', () => {
  const UNSET = ['MOUNT_VARIABLE_UNSET'];
  const WARNING = ['?COMPOSE_VARIABLE_UNSET'];
  const other = (fields: string): string => `services: { other: { image: x, ${fields} } }`;
  it.each<[string, Files, string[]]>([
    ['an unset bind source', app('volumes: ["$X/:/m/"]'), UNSET],
    ['the long syntax', app('volumes: [{ type: bind, source: "./a/$X", target: /m }]'), UNSET],
    ['an anchor', app('<<: *base', 'x-base: &base { volumes: ["$X/a:/m:ro"] }'), UNSET],
    ['an unset variable behind .env', { ...app('volumes: ["$Y:/m"]'), 'shop/.env': 'Y=$X/a' }, UNSET],
    ['an include', { ...app('', 'include: [sub/a.yaml]'), 'shop/sub/a.yaml': other('volumes: ["./$X:/m"]') }, UNSET],
    [
      'an extended service',
      { ...app('extends: { file: sub/a.yaml, service: other }'), 'shop/sub/a.yaml': other('volumes: ["./$X:/m"]') },
      UNSET,
    ],
    [
      'a bound volume',
      app('volumes: ["vol:/m"]', 'volumes: { vol: { driver_opts: { o: bind, device: $X/a } } }'),
      UNSET,
    ],
    ['an unset DOCKER_CONFIG', app('volumes: ["$DOCKER_CONFIG/a:/m"]'), UNSET],
    ['a default', app(`volumes: ["\${X:-/srv}:/m"], command: $X`), WARNING],
    ['an empty variable', { ...app('volumes: ["$X/a:/m"]'), 'shop/.env': 'X=' }, []],
    [
      'an inactive profile',
      { ...app('volumes: ["/a:/m"]'), 'shop/compose.override.yaml': other('profiles: [p], volumes: ["$X/a:/m"]') },
      WARNING,
    ],
    [
      'an overridden mount',
      { ...app('volumes: ["$X/a:/m"]'), 'shop/compose.override.yaml': 'services: { app: { volumes: ["/srv:/m"] } }' },
      WARNING,
    ],
    ['a mounted LFS pointer', { ...app('volumes: ["./a:/m"]'), 'shop/a/b': LFS }, ['LFS_POINTER']],
    ['an LFS env file', { ...app('env_file: a'), 'shop/a': LFS }, ['LFS_POINTER']],
    ['an LFS pointer in a build', { ...app('build: .'), 'shop/a': LFS }, ['LFS_POINTER']],
    [
      'an LFS pointer in .dockerignore',
      { ...app('build: .'), 'shop/.a/b.png': LFS, 'shop/.dockerignore': '**/*.png' },
      [],
    ],
    ['an unused LFS pointer', { ...app(''), 'shop/a': LFS }, []],
    ['a missing config', app('configs: [a]', 'configs: { a: { file: a } }'), ['REFERENCE_MISSING']],
    ['an unused missing secret', app('', 'secrets: { a: { file: a } }'), []],
    ['a folder that is not shared', { ...app('volumes: ["../media:/m"]'), 'media/logo': '' }, ['?MOUNT_NOT_SHARED']],
    [
      'tracked files behind a variable',
      { ...app('volumes: ["$X/a:/m:ro"]'), 'shop/.env': 'X=../conf', 'conf/a/b': '' },
      [],
    ],
    [
      'a mount that leaves the repository',
      { ...app('volumes: ["$X:/m"]'), 'shop/.env': 'X=../../absent' },
      ['PATH_OUTSIDE'],
    ],
    ['a build that leaves it', { ...app('build: $X'), 'shop/.env': 'X=../..' }, ['PATH_OUTSIDE']],
    ['an env file that leaves it', { ...app('env_file: $X/a'), 'shop/.env': 'X=../..' }, ['PATH_OUTSIDE']],
    [
      'an env file that leaves it, behind a folder named ~',
      { ...app('', 'include: [$X]'), 'shop/.env': 'X=~/a.yaml', 'shop/~/a.yaml': other('env_file: ../../../a') },
      ['PATH_OUTSIDE'],
    ],
    ['HOME in vars', { ...app(''), ...stackFile('vars: { HOME: /srv }') }, ['?VAR_IGNORED']],
  ])('for %s', async (_name, files, codes) => {
    sim.source.push(files);
    expect(await diagnose()).toEqual(codes);
  });

  it('refuse an oversized file only when it is used', async () => {
    const blob = sim.source.blob.bind(sim.source);
    vi.spyOn(sim.source, 'blob').mockImplementation(async (oid, maxBytes) => {
      const bytes = await blob(oid, maxBytes);
      if (Buffer.from(bytes).toString() === 'huge') throw new Fault('GIT_TOO_LARGE', 'too large');
      return bytes;
    });
    sim.source.push({ ...app(''), 'shop/video': 'huge' });
    expect((await sim.apply())?.failures.size).toBe(0);
    sim.source.push(app('volumes: [".:/m"]'));
    expect(await diagnose()).toEqual(['GIT_TOO_LARGE']);
  });
});

describe('variables', () => {
  it('are evaluated as Compose does', async () => {
    const text = [
      'export A = one # comment',
      'B="two\\n$A \\$A \\" x"\r',
      "C='$A\nD=inside'",
      'E: a#b',
      '# F=comment',
      'EMPTY=',
      `G=\${EMPTY:-\${NONE-$A}}\${EMPTY-x}\${A:+y}\${NONE+z}$$A$NONE`,
    ].join('\n');
    sim.source.push({ ...app('env_file: a.env'), 'shop/a.env': text });
    const values = [...evaluateEnvFile(text, () => undefined)].map(([name, value]) => [
      name,
      withoutUnset(value).replaceAll('$', '$$$$'),
    ]);
    expect(Object.fromEntries(values)).toEqual(await environmentOf());
  });

  it('with reserved names are interpolated, and vars win over .env', async () => {
    sim.source.push({
      ...app('environment: [A=$COMPOSE_DATA, B=$B, C=$DOCKER_CONFIG, DOCKER_HOST]'),
      ...stackFile(`vars: { COMPOSE_DATA: 'a"\\n$b' }`),
      'shop/.env': 'COMPOSE_DATA=no\nB=$COMPOSE_DATA\nDOCKER_CONFIG=/srv/config',
    });
    expect(await environmentOf()).toEqual({
      A: 'a"\\n$$b',
      B: 'a"\\n$$b',
      C: '/srv/config',
      DOCKER_HOST: `unix://${sim.dir}/no-engine.sock`,
    });
  });
});

describe('secrets from variables', () => {
  it('get the value of the project that declares them, even an empty one', async () => {
    const included = (name: string): Files => ({
      [`shop/${name}/compose.yaml`]: `services: { ${name}: { image: x, secrets: [${name}] } }\nsecrets: { ${name}: { environment: PASSWORD } }`,
    });
    const top = 'include: [a/compose.yaml, b/compose.yaml]\nsecrets: { empty: { environment: EMPTY } }';
    sim.source.push({
      ...app('secrets: [empty]', top),
      ...included('a'),
      ...included('b'),
      'shop/.env': 'EMPTY=',
      'shop/a/.env': "PASSWORD='a$b'",
    });
    writeHost({ 'shop/b/.env': 'PASSWORD=first-value' });
    const before = await resolve();
    const { text, environment = {} } = await before.model();
    const { secrets } = JSON.parse(text);
    expect(environment[secrets.a.environment]).toBe('a$b');
    expect(environment[secrets.b.environment]).toBe('first-value');
    expect(environment[secrets.empty.environment]).toBe('');

    writeHost({ 'shop/b/.env': 'PASSWORD=a-second-value' });
    const { services } = (await resolve()).desired;
    const changed = services.filter(({ hash }) => !before.desired.services.some((service) => service.hash === hash));
    expect(changed.map(({ name }) => name)).toEqual(['b']);
  });

  it("keep their variable if it is in the project folder's .env, which only an included project reads", async () => {
    sim.source.push({
      ...app('', 'include: [db.yaml]'),
      'shop/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nenvFiles: [live.env]',
      'shop/live.env': 'OTHER=1',
      'shop/.env': 'PASSWORD=from-dotenv',
      'shop/db.yaml': 'services: { db: { image: x, secrets: [db] } }\nsecrets: { db: { environment: PASSWORD } }',
    });
    const { text, environment } = await (await resolve()).model();
    expect(JSON.parse(text).secrets.db.environment).toBe('PASSWORD');
    expect(environment).toMatchObject({ PASSWORD: 'from-dotenv' });
  });
});

describe('host env files', () => {
  it('are found wherever Compose looks, but never replace a tracked file', async () => {
    sim.source.push({
      ...app('env_file: [../.env, tracked.env, { path: $NAME.env, required: false }]', 'include: [sub/a.yaml]'),
      'shop/tracked.env': 'T=git',
      'shop/sub/a.yaml': 'services: { other: { image: x, env_file: o.env, environment: [I=$I] } }',
    });
    writeHost({
      '.env': 'A=1',
      'shop/.env': 'NAME=b',
      'shop/b.env': 'B=2',
      'shop/tracked.env': 'T=old',
      'shop/sub/.env': 'I=3',
      'shop/sub/o.env': 'O=4',
      'shop/compose.override.yaml': 'services: { app: { environment: [C=5] } }',
    });
    expect(await environmentOf()).toEqual({ A: '1', B: '2', C: '5', T: 'git' });
    expect(await environmentOf('other')).toEqual({ I: '3', O: '4' });
    expect((await resolve()).hostFiles).toHaveLength(6);
  });

  it('may select files through variables, and cost a run of Compose only for a stack that is asked for and changed', async () => {
    const project = (name: string): Files => ({
      [`${name}/compose.yaml`]: `name: \${NAME:-${name}}
include: [$LIB/empty.yaml]
services:
  app: { extends: { file: "$LIB/\${FLAVOUR:-plain}.yaml", service: $BASE }, env_file: $LIB/a.env, build: $LIB, volumes: ["$LIB:/lib"] }`,
    });
    const base = (value: string): string => `services: { base: { image: x, environment: [FROM=${value}] } }`;
    const dotenv = 'LIB=../lib\nBASE=base\nPASSWORD=only-on-the-host\n';
    writeHost({ 'shop/.env': dotenv, 'wiki/.env': dotenv });
    sim.source.push({
      ...project('shop'),
      ...project('wiki'),
      'lib/empty.yaml': 'services: {}',
      'lib/plain.yaml': base('plain'),
      'lib/other.yaml': base('second'),
      'lib/a.env': '',
      'lib/Dockerfile': 'FROM scratch',
    });
    const resolveAfterRestart = async () => {
      restart();
      const { services } = (await resolve()).desired;
      const projects = vi.mocked(sim.deps.engine.resolve).mock.calls.map(([{ project }]) => project);
      return [services[0]?.fields['environment.FROM'], ...new Set(projects)];
    };
    expect(await resolveAfterRestart()).toEqual(['plain', 'shop']);
    expect(await resolveAfterRestart()).toEqual(['plain']);
    expect(sim.hidden).toContain('only-on-the-host');
    writeHost({ 'wiki/.env': `${dotenv}FLAVOUR=other` });
    expect(await resolveAfterRestart()).toEqual(['plain']);
    writeHost({ 'shop/.env': `${dotenv}FLAVOUR=other` });
    expect(await resolveAfterRestart()).toEqual(['second', 'shop']);
  });

  it('never see a setting of the Compose process', async () => {
    writeHost({ 'shop/a.env': `A=\${GOGC:-unset}` });
    sim.source.push(app('env_file: a.env'));
    expect(await environmentOf()).toEqual({ A: 'unset' });
  });

  it('in envFiles replace .env and supply secrets to `up`', async () => {
    writeHost({ 'shop/a.env': 'A=1\nB=1', '../allowed/b.env': "B=2\nS='x$y'", 'shop/.env': 'C=3' });
    sim.source.push({
      ...app('environment: [V=$A$B$C], secrets: [s]', 'secrets: { s: { environment: S } }'),
      ...stackFile(`envFiles: [a.env, ${sim.dir}/allowed/b.env]`),
    });
    expect(await environmentOf()).toEqual({ V: '12' });
    expect((await (await resolve()).model()).environment).toEqual({ S: 'x$y' });
  });

  it('are read only below allowed directories', async () => {
    writeHost({ '../allowed/a.env': 'A=1', '../other/a.env': 'A=2' });
    sim.source.push({ ...app('env_file: $DIR/a.env'), 'shop/.env': `DIR=${sim.dir}/allowed` });
    expect(await environmentOf()).toEqual({ A: '1' });
    sim.source.push({ 'shop/.env': `DIR=${sim.dir}/other` });
    expect(await diagnose()).toEqual(['HOST_FILE_REFUSED']);
  });

  it('change only the services that use them when added, edited or removed', async () => {
    sim.source.push({
      ...app('env_file: [{ path: ../a.env, required: false }]'),
      'shop/compose.override.yaml': 'services: { other: { image: x } }',
    });
    const path = join(overlay, 'a.env');
    let before = (await resolve()).desired.services;
    for (const change of [() => writeFileSync(path, 'A=1'), () => writeFileSync(path, 'A=22'), () => rmSync(path)]) {
      expect(await sim.ctx.resolver.hostWatch.takeChanged()).toEqual([]);
      change();
      expect(await sim.ctx.resolver.hostWatch.takeChanged()).toEqual(['shop']);
      const after = (await resolve()).desired.services;
      expect(after.filter(({ hash }, index) => hash !== before[index]?.hash)).toMatchObject([{ name: 'app' }]);
      before = after;
    }
    symlinkSync('a.env', path);
    await expect(resolve()).rejects.toMatchObject({ code: 'HOST_FILE_UNREADABLE' });
  });

  it('stop the stack when a deployed .env vanishes, until an empty one replaces it', async () => {
    sim.source.push(app(`environment: ["A=\${A:-default}"]`));
    writeHost({ 'shop/.env': 'A=1' });
    expect((await sim.apply())?.failures.size).toBe(0);
    rmSync(join(overlay, 'shop/.env'));
    expect(await diagnose()).toEqual(['ENV_FILE_VANISHED']);
    writeHost({ 'shop/.env': '' });
    expect(await environmentOf()).toEqual({ A: 'default' });
  });

  it('keep their values out of output and the database, also after a restart', async () => {
    sim.source.push(app('env_file: .env, command: "run --with=$A $B"'));
    writeHost({ 'shop/.env': "A=zq7-first\nB=zqword\nC='zq7$third'\nD=x$zq7tail\nPORT=5432\nDB=postgres\nON=true" });
    const resolved = await resolve();
    const rendered = maskModel(await resolved.modelText(), resolved.desired, sim.deps.redact);
    expect(rendered).toMatchObject({
      services: { app: { environment: { PORT: '5432', DB: 'postgres', ON: 'true' } } },
    });
    const stored = readdirSync(sim.dir)
      .filter((name) => name.startsWith('windlass.db'))
      .map((name) => readFileSync(join(sim.dir, name), 'latin1'));
    expect(JSON.stringify([rendered, resolved, stored]).match(/zq(?:7-first|word|7\$+third|7tail)/)).toBeNull();
    restart();
    await resolve();
    expect(sim.deps.engine.resolve).not.toHaveBeenCalled();
    expect(sim.deps.redact('zq7-first postgres 5432')).toBe('[redacted] postgres 5432');
  });

  it.each(['A="zq7-open', 'zq7/stray line', 'A=${zq7-', 'A=zq7-no-port'])(
    "keep %s out of Compose's errors",
    async (line) => {
      sim.source.push(app('ports: ["$A:80"]'));
      writeHost({ 'shop/.env': `${line}\n` });
      const error: unknown = await resolve().catch((thrown: unknown) => thrown);
      expect(error).toMatchObject({ diagnostics: [{ code: 'COMPOSE_INVALID' }] });
      expect(JSON.stringify(error)).not.toContain('zq7');
    },
  );
});

describe('a stack with many files', () => {
  const SITE = Object.fromEntries(Array.from({ length: 300 }, (_, index) => [`shop/site/${index}`, `page ${index}`]));
  const MOUNT = 'volumes: ["./site:/site:ro"]';

  it('gives Compose its inputs, whatever their names, and not the other files', async () => {
    const fields = `${MOUNT}, env_file: [{ path: "site/$NAME", required: false }]`;
    sim.source.push({ ...SITE, ...app(fields), 'shop/.env': 'NAME=vars', 'shop/site/vars': 'A=1' });
    const materialize = vi.spyOn(sim.deps.files, 'materialize');
    expect(await environmentOf()).toEqual({ A: '1' });
    const copied = materialize.mock.calls.flatMap(([{ files }]) => files.map(({ path }) => path));
    expect(new Set(copied)).toEqual(new Set(['shop/.env', 'shop/compose.yaml', 'shop/site/vars']));
  });

  it('gives Compose all files if it fails without them', async () => {
    sim.source.push({ ...SITE, ...app(MOUNT) });
    const compose = vi.mocked(sim.deps.engine.resolve).getMockImplementation()!;
    vi.mocked(sim.deps.engine.resolve).mockImplementation(async (input) => {
      if (!existsSync(join(input.directory, 'site/7'))) throw new Fault('COMPOSE_INVALID', 'site/7 not found');
      return compose(input);
    });
    expect(await diagnose()).toEqual([]);
  });

  it('is read again only when a file changes, and its unusable files are found either way', async () => {
    const files = { ...SITE, 'shop/media/a.png': LFS, ...app('volumes: ["./$FOLDER:/site:ro"]') };
    sim.source.push(files);
    writeHost({ 'shop/.env': 'FOLDER=site' });
    expect(await diagnose()).toEqual([]);

    const blob = vi.spyOn(sim.source, 'blob');
    writeHost({ 'shop/.env': 'FOLDER=media' });
    expect(await diagnose()).toEqual(['LFS_POINTER']);
    expect(blob.mock.calls.length).toBeLessThan(20);

    writeHost({ 'shop/.env': 'FOLDER=site' });
    sim.source.push({ 'shop/site/7': LFS });
    expect(await diagnose()).toEqual(['LFS_POINTER']);
  });

  it('is refused for an encrypted file in a mounted folder, as a small one is', async () => {
    const files = { ...app(MOUNT), 'shop/site/key': '\0GITCRYPT\0secret' };
    sim.source.push(files);
    const expected = await diagnose();
    expect(expected).toHaveLength(1);
    sim.source.push(SITE);
    expect(await diagnose()).toEqual(expected);
  });
});

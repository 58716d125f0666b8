// Tests that the commands in the guides to approvals parse, and that the walkthrough works from start to finish.
import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { REMOVED_FROM_BRANCH } from '../../src/core/request/lifecycle.ts';
import { checkText } from '../../src/core/spec/validate/check-document.ts';
import { AUTHORISATION_CODES } from '../../src/core/trust/authorisation-codes.ts';
import { PROGRAM, warmStart } from '../program.ts';
import { windlass } from './fake-terminal.ts';

const readPage = (name: string): string => readFileSync(resolve(import.meta.dirname, `../../docs/${name}.md`), 'utf8');
const text = ['approvals', 'pull-requests', 'signed-deploys', 'policy', 'restore'].map(readPage).join('\n');
const blocks = [...text.matchAll(/```sh\n([\s\S]*?)```/g)].flatMap(([, block = '']) => block.split('\n'));
const lines = blocks.filter((line) => line.startsWith('windlass ')).map((line) => line.replace(/ +#.*| > .*/g, ''));

it('shows commands', () => {
  expect(lines.length).toBeGreaterThan(8);
});

it.each(lines)('%s parses', async (line) => {
  const argv = (line.match(/"[^"]*"|\S+/g) ?? []).slice(1).map((word) => word.replaceAll('"', ''));
  const { code, err } = await windlass(null, [...argv, '--help']);
  expect([code, err]).toEqual([0, '']);
});

it('every reason that a statement or request can have is explained', async () => {
  expect(AUTHORISATION_CODES).toHaveProperty([REMOVED_FROM_BRANCH]);
  for (const code of Object.keys(AUTHORISATION_CODES))
    expect((await windlass(null, ['explain', code])).code, code).toBe(0);
});

it('shows invocations that work from any folder and print only the result', () => {
  const [, script = ''] = /alias windlass="node \/path\/to\/windlass\/(\S+)"/.exec(readPage('install')) ?? [];
  const root = resolve(import.meta.dirname, '../..');
  const options = { cwd: tmpdir(), encoding: 'utf8' as const, stdio: 'pipe' as const };
  const plain = execFileSync(
    process.execPath,
    [join(root, script), 'explain', 'request-copied', '-o', 'json'],
    options,
  );
  expect(readPage('install')).toContain('npm --prefix /path/to/windlass --silent run windlass --');
  const npm = ['--prefix', root, '--silent', 'run', 'windlass', '--', 'explain', 'request-copied', '-o', 'json'];
  for (const out of [plain, execFileSync('npm', npm, options)]) expect(JSON.parse(out)).toBeTruthy();
}, 60_000);

it('shows a whole windlass.yaml that is valid', () => {
  const [, yaml = ''] = /```yaml\n([\s\S]*?)```/.exec(text) ?? [];
  const { value, diagnostics } = checkText('Controller', 'windlass.yaml', yaml);
  expect(diagnostics).toEqual([]);
  expect(value).toMatchObject({ kind: 'Controller', trust: { deploy: 'none', anchor: { ref: 'refs/heads/main' } } });
});

describe('following the walkthrough', () => {
  const findBlock = (heading: string, command: string): string => {
    const section = text.slice(text.indexOf(`\n${heading}\n`));
    const found = [...section.matchAll(/```sh\n([\s\S]*?)```/g)].find(([, block]) => block?.includes(command));
    return found?.[1] ?? `false # ${heading} shows no ${command}`;
  };
  /** Splits a block at the comments that state who runs each part. */
  const parts = (block: string): readonly string[] => block.split(/^(?=# )/m);

  it('gets a request ready, also with `trust.deploy: head`, whether a user or the forge merges', () => {
    const folder = mkdtempSync(join(tmpdir(), 'wl-page-'));
    onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
    const inFolder = (...path: readonly string[]): string => join(folder, ...path);
    mkdirSync(inFolder('bin'));
    // The wrapper adds --yes, because there is no terminal.
    const yes = 'case "$1" in request|approve) set -- "$@" --yes;; esac';
    writeFileSync(inFolder('bin/windlass'), `#!/bin/sh\n${yes}\nexec "${process.execPath}" "${PROGRAM}" "$@"\n`, {
      mode: 0o755,
    });
    const sh = (user: string, cwd: string, script: string) => {
      const env = {
        PATH: `${inFolder('bin')}:${process.env['PATH']}`,
        HOME: inFolder(user),
        GIT_CONFIG_NOSYSTEM: '1',
        DOCKER_HOST: 'unix:///nowhere.sock',
        ...warmStart,
      };
      const { status, stdout, stderr } = spawnSync('bash', ['-ec', script], { cwd, env, encoding: 'utf8' });
      return { code: status, out: stdout.trim(), err: stderr };
    };
    const runAs = (user: string, script: string): string => {
      const { code, out, err } = sh(user, inFolder(user, 'fleet'), script);
      expect([user, script, code, code === 0 ? '' : err]).toEqual([user, script, 0, '']);
      return out;
    };

    const [userSetup = '', fleetSetup = ''] = parts(findBlock('## Set up', 'windlass trust init'));
    const people = ['forge', 'anna', 'bert', 'cleo'];
    for (const user of people) {
      mkdirSync(inFolder(user, '.ssh'), { recursive: true, mode: 0o700 });
      const key = `ssh-keygen -q -t ed25519 -N "" -f ${inFolder(user, '.ssh/id_ed25519')}`;
      const name = `git config --global user.name ${user}; git config --global user.email ${user}@example.org`;
      // The forge has no signing key.
      expect(sh(user, folder, user === 'forge' ? name : `${key}; ${name}; ${userSetup}`).code).toBe(0);
      if (user === 'forge') {
        const begin =
          'mkdir -p stacks/shop && printf "services: { web: { image: nginx } }\\n" > stacks/shop/compose.yaml';
        const bare = `git init -q --bare -b main ${inFolder('fleet.git')} && git clone -q ${inFolder('fleet.git')} fleet && cd fleet`;
        const push = 'git add . && git commit -q -m Begin && git push -q origin HEAD:main';
        expect(sh(user, inFolder(user), `${bare} && git switch -q -C main && ${begin} && ${push}`)).toMatchObject({
          code: 0,
        });
      } else sh(user, inFolder(user), `git clone -q ${inFolder('fleet.git')} fleet`);
    }
    for (const [file, user] of [
      ['anna.pub', 'anna'],
      ['bert.pub', 'bert'],
      ['cleo.asc', 'cleo'],
    ] as const)
      cpSync(inFolder(user, '.ssh/id_ed25519.pub'), inFolder('anna/fleet', file));
    runAs('anna', fleetSetup);

    writeFileSync(inFolder('revoked'), '');
    const anchor = readFileSync(inFolder('anna/anchor.txt'), 'utf8').replace(/^[\s\S]*?(?= {2}anchor:)/, '');
    const [, sample = ''] = /```yaml\n(apiVersion[\s\S]*?)```/.exec(text) ?? [];
    const config = sample.replace('/etc/windlass/revoked', inFolder('revoked')).replace(/ {2}anchor:[\s\S]*/, anchor);
    writeFileSync(inFolder('windlass.yaml'), config);
    writeFileSync(inFolder('head.yaml'), config.replace('deploy: none', 'deploy: head'));
    const controller = (command: string, { file = 'windlass.yaml', state = 'state', source = 'fleet.git' } = {}) =>
      sh(
        'forge',
        folder,
        `windlass ${command} --config ${file} --state ${inFolder(state)} --source ${inFolder(source)}`,
      );
    // `windlass run` would accept the first commit that it sees.
    expect(controller(`trust accept ${runAs('anna', 'git rev-parse HEAD')}`).code).toBe(0);

    const [leave = '', ask = '', approve = ''] = parts(findBlock('## Request and approve', 'windlass request purge'));
    runAs('anna', leave);
    runAs('anna', ask);
    const [file = ''] = readdirSync(inFolder('anna/fleet/requests'));
    const id = file.replace('.yaml', '');
    for (const user of ['bert', 'cleo']) runAs(user, approve.replace('purge-shop-20261201-4f2a', id));
    expect(runAs('cleo', 'git log --format=%B%x00 --no-walk=unsorted origin/main')).toContain('Retire the shop');

    const ready = { code: 0, out: expect.stringContaining('state      ready'), err: '' };
    cpSync(inFolder('fleet.git'), inFolder('copy.git'), { recursive: true });
    cpSync(inFolder('state'), inFolder('copy-state'), { recursive: true });
    const inClone = { file: 'head.yaml', state: 'copy-state', source: 'copy.git' };
    runAs(
      'bert',
      `git remote set-url origin ${inFolder('copy.git')}\n${findBlock('## Merge in a clone', 'git merge')}`,
    );
    expect(controller(`requests ${id}`, inClone)).toMatchObject(ready);

    runAs(
      'forge',
      'git pull -q && git merge -q --no-ff -m "Merge pull request 1" origin/ask/purge-shop && git push -q',
    );
    expect(controller(`requests ${id}`)).toMatchObject(ready);
    const stuck = controller(`requests ${id}`, { file: 'head.yaml' });
    expect(stuck.err).toMatch(/not accepted \(NotVerified: .*git commit -S --allow-empty/s);
    runAs('anna', findBlock('## After an unsigned commit', '--allow-empty'));
    expect(controller(`requests ${id}`, { file: 'head.yaml' })).toMatchObject(ready);
  }, 300_000);
});

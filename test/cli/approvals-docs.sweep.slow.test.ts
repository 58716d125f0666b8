// Tests that the commands in the reference on requests parse, and that its shell blocks work with squash merges and
// signed deploys.
import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { REMOVED_FROM_BRANCH } from '../../src/core/request/lifecycle.ts';
import { checkText } from '../../src/core/spec/validate/check-document.ts';
import { AUTHORISATION_CODES } from '../../src/core/trust/authorisation-codes.ts';
import { PROGRAM, warmStart } from '../program.ts';
import { windlass } from './fake-terminal.ts';

const readPage = (name: string): string => readFileSync(resolve(import.meta.dirname, `../../docs/${name}.md`), 'utf8');
const PAGES = ['reference/requests', 'reference/policy', 'reference/pull-requests', 'reference/restores', 'security'];
const text = PAGES.map(readPage).join('\n');
const blocks = [...text.matchAll(/```sh\n([\s\S]*?)```/g)].flatMap(([, block = '']) => block.split('\n'));
const inline = [...text.matchAll(/`(windlass [a-z][^`…]*)`/g)].map(([, command = '']) => command);
const lines = [...new Set([...blocks, ...inline])].filter((line) => line.startsWith('windlass '));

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

it('runs the sources from any folder, directly or through npm, and prints only the result', {
  tags: 'release-only',
  timeout: 60_000,
}, () => {
  const [, script = ''] = /`node (\S+) COMMAND`/.exec(readPage('install')) ?? [];
  const root = resolve(import.meta.dirname, '../..');
  const options = { cwd: tmpdir(), encoding: 'utf8' as const, stdio: 'pipe' as const };
  const plain = execFileSync(
    process.execPath,
    [join(root, script), 'explain', 'request-copied', '-o', 'json'],
    options,
  );
  const npm = ['--prefix', root, '--silent', 'run', 'windlass', '--', 'explain', 'request-copied', '-o', 'json'];
  for (const out of [plain, execFileSync('npm', npm, options)]) expect(JSON.parse(out)).toBeTruthy();
});

it('shows a whole windlass.yaml that is valid', () => {
  const [, yaml = ''] = /```yaml\n([\s\S]*?)```/.exec(text) ?? [];
  const { value, diagnostics } = checkText('Controller', 'windlass.yaml', yaml);
  expect(diagnostics).toEqual([]);
  expect(value).toMatchObject({ kind: 'Controller', trust: { deploy: 'none', anchor: { ref: 'refs/heads/main' } } });
});

describe('following the reference', () => {
  const findBlock = (heading: string, command: string): string => {
    const section = text.slice(text.indexOf(`\n${heading}\n`));
    const found = [...section.matchAll(/```sh\n([\s\S]*?)```/g)].find(([, block]) => block?.includes(command));
    return found?.[1] ?? `false # ${heading} shows no ${command}`;
  };
  /** Splits a block at the comments that state who runs each part. */
  const parts = (block: string): readonly string[] => block.split(/^(?=# )/m);
  /** No controller runs here, so there is no status document in which to look up `latest`. */
  const request = `windlass request restore shop --archive ${'4b'.repeat(32)} --reason "the orders were overwritten"`;
  const ready = { code: 0, out: expect.stringContaining('state      ready') };

  /** Creates a bare repository with one stack, a clone for each signer, and one for a forge that has no signing key. */
  function createFleet(signers: readonly string[]) {
    const folder = mkdtempSync(join(tmpdir(), 'wl-page-'));
    onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
    const inFolder = (...path: readonly string[]): string => join(folder, ...path);
    mkdirSync(inFolder('bin'));
    // The wrapper adds --yes, because there is no terminal.
    const yes = 'case "$1 $3" in request\\ *|approve\\ *|"trust sign") set -- "$@" --yes;; esac';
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
    const runAs = (user: string, script: string, cwd = inFolder(user, 'fleet')): string => {
      const { code, out, err } = sh(user, cwd, script);
      expect([user, script, code, code === 0 ? '' : err]).toEqual([user, script, 0, '']);
      return out;
    };
    for (const user of ['forge', ...signers]) {
      mkdirSync(inFolder(user, '.ssh'), { recursive: true, mode: 0o700 });
      const name = `git config --global user.name ${user}; git config --global user.email ${user}@example.org`;
      const key = `ssh-keygen -q -t ed25519 -N "" -f ~/.ssh/id_ed25519; ${findBlock('## Set up', 'git config')}`;
      const create = user === 'forge' ? 'git init -q --bare -b main ../fleet.git' : key;
      runAs(user, `${name}\n${create}\ngit clone -q ../fleet.git fleet`, inFolder(user));
      const stack = 'mkdir -p stacks/shop; echo "services: { web: { image: nginx } }" > stacks/shop/compose.yaml';
      if (user === 'forge')
        runAs(user, `git switch -q -C main; ${stack}; git add .; git commit -q -m Begin; git push -q -u origin main`);
    }
    const controller = (command: string, { file = 'windlass.yaml', state = 'state', source = 'fleet.git' } = {}) =>
      sh(
        'forge',
        folder,
        `windlass ${command} --config ${file} --state ${inFolder(state)} --source ${inFolder(source)}`,
      );
    const findBranch = (): string =>
      runAs('forge', "git pull -q --prune; git branch -r --format='%(refname:short)' --no-merged main");
    return {
      inFolder,
      runAs,
      controller,
      findBranch,
      squash(): void {
        const branch = findBranch();
        const push = `git push -q origin main :${branch.replace('origin/', '')}`;
        runAs('forge', `git merge -q --squash ${branch}; git commit -q -m Squash; ${push}`);
      },
      installAnchor(): void {
        writeFileSync(inFolder('revoked'), '');
        const anchor = readFileSync(inFolder('anna/anchor.txt'), 'utf8').replace(/^[\s\S]*?(?= {2}anchor:)/, '');
        const [, sample = ''] = /```yaml\n(apiVersion[\s\S]*?)```/.exec(text) ?? [];
        const config = sample
          .replace('/etc/windlass/revoked', inFolder('revoked'))
          .replace(/ {2}anchor:[\s\S]*/, anchor);
        writeFileSync(inFolder('windlass.yaml'), config);
        writeFileSync(inFolder('head.yaml'), config.replace('deploy: none', 'deploy: head'));
        // `windlass run` would accept the first commit that it sees.
        expect(controller(`trust accept ${runAs('forge', 'git pull -q; git rev-parse HEAD')}`).code).toBe(0);
      },
    };
  }

  it('gets the request of one person ready with one command', { tags: 'release-only', timeout: 300_000 }, () => {
    const { runAs, controller, installAnchor } = createFleet(['anna']);
    runAs('anna', 'windlass trust init --admin anna=$HOME/.ssh/id_ed25519.pub --threshold 1 --push > ../anchor.txt');
    installAnchor();
    const id = runAs('anna', `${request} --push`);
    expect(controller(`requests ${id}`)).toMatchObject(ready);
  });

  it('runs the request of a closed pull request that is merged after all, unless it was withdrawn', {
    tags: 'release-only',
    timeout: 300_000,
  }, () => {
    const { runAs, controller, findBranch, installAnchor } = createFleet(['anna']);
    runAs('anna', 'windlass trust init --admin anna=$HOME/.ssh/id_ed25519.pub --push > ../anchor.txt');
    installAnchor();
    const id = runAs('anna', `${request} --pr`);
    const branch = findBranch();
    const commit = runAs('forge', `git rev-parse ${branch}`);
    runAs('forge', `git push -q origin :${branch.replace('origin/', '')}`);
    runAs('forge', `git merge -q --squash ${commit}; git commit -q -m Squash; git push -q`);
    expect(controller(`requests ${id}`)).toMatchObject(ready);

    runAs('anna', `windlass withdraw ${id} --push --yes`);
    expect(controller(`requests ${id}`).out).toContain('state      withdrawn');
  });

  it("gets a team's request ready, also with `trust.deploy: head`, and replaces a lost key", () => {
    const { inFolder, runAs, controller, findBranch, squash, installAnchor } = createFleet(['anna', 'bert', 'cleo']);
    const admins = ['anna', 'bert', 'cleo'].map((name) => `--admin ${name}=${inFolder(name, '.ssh/id_ed25519.pub')}`);
    runAs('anna', `windlass trust init ${admins.join(' ')} --threshold 2 --pr > ../anchor.txt`);
    squash();
    installAnchor();

    const id = runAs('anna', `${request} --pr`);
    for (const user of ['bert', 'cleo']) runAs(user, `windlass approve ${id} --push`);

    cpSync(inFolder('fleet.git'), inFolder('copy.git'), { recursive: true });
    cpSync(inFolder('state'), inFolder('copy-state'), { recursive: true });
    const mergeInClone = findBlock('### Merge in a clone', 'git merge').replace(/origin\/\S+/, findBranch());
    const setRemote = (name: string) => `git remote set-url origin ${inFolder(name)}`;
    runAs('cleo', `${setRemote('copy.git')}\n${mergeInClone}\n${setRemote('fleet.git')}`);
    const inClone = { file: 'head.yaml', state: 'copy-state', source: 'copy.git' };
    expect(controller(`requests ${id}`, inClone)).toMatchObject(ready);

    squash();
    expect(controller(`requests ${id}`)).toMatchObject(ready);
    const stuck = controller(`requests ${id}`, { file: 'head.yaml' });
    expect(stuck.err).toMatch(/not accepted \(NotVerified: .*git commit -S --allow-empty/s);
    runAs('bert', findBlock('### After an unsigned commit', '--allow-empty'));
    expect(controller(`requests ${id}`, { file: 'head.yaml' })).toMatchObject(ready);

    const readKey = (path: string): string => readFileSync(inFolder(path), 'utf8').split(' ')[1] ?? '';
    cpSync(inFolder('anna/.ssh/id_ed25519.pub'), inFolder('revoked'));
    runAs('anna', 'ssh-keygen -q -t ed25519 -N "" -f ~/new');
    const [draft = '', propose = '', sign = ''] = parts(findBlock('## Publish a new version', 'windlass trust policy'));
    runAs('bert', draft);
    const policy = inFolder('bert/fleet/trust/policy/v0002.yaml');
    writeFileSync(policy, readFileSync(policy, 'utf8').replace(readKey('revoked'), readKey('anna/new.pub')));
    runAs('bert', propose);
    runAs('cleo', sign);
    squash();
    expect(JSON.parse(controller('trust status -o json').out)).toMatchObject({ policy: { version: 2 }, drift: null });
  }, 300_000);
});

// Tests that the anchor and policy signatures survive a pull request into a protected branch.
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { afterAll, afterEach, beforeEach, describe, expect, it } from 'vitest';
import { openClone } from '../../../src/adapters/git/clone/clone.ts';
import { run } from '../../../src/adapters/process/run.ts';
import { CloneService } from '../../../src/app/clone/clone-service.ts';
import { sweep } from '../../sweep.ts';
import { type SignerName, SigningFixture } from '../signing-fixture.ts';

const SECOND = 'trust/policy/v0002.yaml';
const template = new SigningFixture();
let people: SigningFixture;
let origin: string;
beforeEach(() => {
  people = new SigningFixture(template);
  origin = people.file('origin.git');
  people.sh('git', 'init', '-q', '--bare', '-b', 'main', origin);
  people.git('remote', 'add', 'origin', origin);
});
afterEach(() => people.close());
afterAll(() => template.close());

const onOrigin = (...args: readonly string[]) => people.sh('git', '-C', origin, ...args);
const gitIn =
  (folder: string) =>
  (...args: readonly string[]) =>
    people.sh('git', '-C', folder, ...args);

function cloneAs(name: SignerName): string {
  const folder = people.file(`${name}-clone`);
  const settings = ['user.name=T', 'user.email=t@example.org', 'gpg.format=ssh'];
  const config = [...settings, `user.signingkey=${people.file(`${name}.pub`)}`].flatMap((entry) => ['-c', entry]);
  people.sh('git', 'clone', '-q', ...config, origin, folder);
  return folder;
}

/** Acts as the merge button after main has moved, and deletes the branch. Returns the clone that it used. */
function merge(branch: string, method: 'squash' | 'rebase'): string {
  const folder = cloneAs('mallory');
  const git = gitIn(folder);
  git('commit', '-q', '--allow-empty', '-m', 'Meanwhile');
  if (method === 'rebase') git('cherry-pick', '--allow-empty', `main..origin/${branch}`);
  else {
    git('merge', '-q', '--squash', `origin/${branch}`);
    git('commit', '-q', '-m', 'Squashed');
  }
  git('push', '-q', 'origin', 'main', `:${branch}`);
  return folder;
}

async function init(names: readonly SignerName[], ...more: readonly string[]) {
  const admins = names.flatMap((name) => ['--admin', `${name}=${people.file(`${name}.pub`)}`]);
  const { code, err, json } = await people.runAs('anna', 'trust', 'init', ...admins, ...more);
  expect(code, err).toBe(0);
  return json as { peoplePerRequest: number; trust: { anchor: { genesis: string; ref: string } } };
}

const proposalBranch = () => onOrigin('for-each-ref', '--format=%(refname:short)', 'refs/heads/trust/');

describe('windlass trust init', () => {
  it.each(sweep(['squash', 'rebase'] as const, ['squash']))(
    'prints a genesis that survives a %s of earlier commits',
    async (method) => {
      people.commitFile('README.md', 'a fleet\n');
      people.git('push', '-q', 'origin', 'main');
      people.commitFile('unpushed.txt', 'on main, which turns out to be protected\n');
      people.git('switch', '-qc', 'setup');
      people.commitFile('keys.txt', 'keys\n');
      const { genesis } = (await init(['anna'])).trust.anchor;
      people.git('push', '-q', 'origin', 'setup');
      merge('setup', method);
      expect(onOrigin('rev-list', 'main').split('\n')).toContain(genesis);
    },
  );

  it('starts the deployed branch of an empty repository at the genesis with --pr', async () => {
    const { genesis } = (await init(['anna'], '--pr')).trust.anchor;
    expect(onOrigin('rev-parse', 'main')).toBe(genesis);
    merge(proposalBranch(), 'squash');
    expect(onOrigin('rev-list', 'main').split('\n')).toContain(genesis);
    expect(onOrigin('ls-tree', '-r', '--name-only', 'main')).toBe('trust/anchor.yaml\ntrust/policy/v0001.yaml');
  });

  it('is repeated with --pr after a protected branch refused --push, and prints the same anchor', async () => {
    people.commitFile('README.md', 'a fleet\n');
    people.git('push', '-q', '-u', 'origin', 'main');
    mkdirSync(`${origin}/hooks`, { recursive: true });
    writeFileSync(`${origin}/hooks/update`, '#!/bin/sh\n[ "$1" != refs/heads/main ]\n', { mode: 0o755 });
    const initAs = (name: SignerName, flag: string) =>
      people.runAs('anna', 'trust', 'init', '--admin', `${name}=${people.file(`${name}.pub`)}`, flag);
    const refused = await initAs('anna', '--push');
    expect([refused.code, refused.err]).toEqual([1, expect.stringContaining('--pr')]);
    expect((await initAs('bert', '--pr')).code).toBe(3);
    for (const _ of [1, 2]) {
      const { code, json } = await initAs('anna', '--pr');
      expect([code, json]).toEqual([0, { ...refused.json, published: true, pullRequest: null }]);
    }
    expect(onOrigin('rev-parse', proposalBranch())).toBe(refused.json['commit']);

    rmSync(`${origin}/hooks/update`);
    merge(proposalBranch(), 'squash');
    expect((await initAs('anna', '--pr')).code).toBe(3);
    people.git('switch', '-q', 'main');
    people.git('pull', '-q', '--ff-only');
  });

  it('finds a deployed master that exists only on the remote', async () => {
    people.git('switch', '-qc', 'setup');
    people.commitFile('README.md', 'a fleet\n');
    people.git('push', '-q', 'origin', 'setup:master');
    people.commitFile('keys.txt', 'keys\n');
    expect((await init(['anna'])).trust.anchor).toMatchObject({
      ref: 'refs/heads/master',
      genesis: onOrigin('rev-parse', 'master'),
    });
  });

  it.each([
    [['anna'], 1, 1],
    [['anna', 'bert'], 1, 2],
    [['anna', 'bert'], 2, 2],
    [['anna', 'bert', 'cleo'], 2, 3],
  ] as const)('with %j and threshold %i, a request needs %i', async (names, threshold, count) => {
    expect((await init(names, '--threshold', String(threshold))).peoplePerRequest).toBe(count);
  });
});

describe('windlass trust policy sign', () => {
  const open = (folder: string) => openClone({ folder, run, env: people.env });
  const signIn = (folder: string, ...more: readonly string[]) =>
    people.windlass(['trust', 'policy', 'sign', '-y', '-o', 'json', ...more], { clone: () => open(folder) });
  const versionIn = async (folder: string) =>
    (await new CloneService(await open(folder)).readAuthority()).policy.version;
  const propose = async (lifetime = '3d', flag = '--pr') => {
    await people.windlass(['trust', 'policy', 'new']);
    writeFileSync(
      people.pathInClone(SECOND),
      people.read(SECOND).replace('maxLifetime: 7d', `maxLifetime: ${lifetime}`),
    );
    return people.runAs('anna', 'trust', 'policy', 'sign', flag);
  };
  beforeEach(async () => {
    await people.initTrust();
    people.git('push', '-q', 'origin', 'main');
  });

  it.each(sweep(['squash', 'rebase'] as const, ['rebase']))(
    'survives a %s, and simultaneous admins do not conflict',
    async (method) => {
      const others = [cloneAs('bert'), cloneAs('cleo')];
      const main = onOrigin('rev-parse', 'main');
      expect((await propose()).json).toMatchObject({ missing: 1, published: true });
      for (const result of await Promise.all(others.map((folder) => signIn(folder, '--push')))) {
        expect(result.code, result.err).toBe(0);
        expect(result.json).toMatchObject({ version: 2, inEffect: true, published: true });
      }
      expect([onOrigin('rev-parse', 'main'), gitIn(others[0]!)('rev-parse', 'HEAD')]).toEqual([main, main]);
      expect(onOrigin('tag').split('\n')).toHaveLength(3);
      expect(await versionIn(merge(proposalBranch(), method))).toBe(2);
    },
  );

  it('warns that a second draft lacks the changes of the unmerged one', async () => {
    await propose();
    expect((await people.windlass(['trust', 'policy', 'new'])).err).toContain('another version 2 has been signed');
  });

  it('asks which of two proposals to sign', async () => {
    const bert = cloneAs('bert');
    const { sha256 } = (await propose('3d')).json;
    await propose('4d');
    expect((await signIn(bert, '--push')).code).toBe(3);
    expect((await signIn(bert, '--push', '--sha256', 'f'.repeat(16))).code).toBe(3);
    expect((await signIn(bert, '--push', '--sha256', String(sha256).slice(0, 16))).json).toMatchObject({ sha256 });
  });

  it('fails and publishes no tag if the branch is protected', async () => {
    mkdirSync(`${origin}/hooks`, { recursive: true });
    writeFileSync(`${origin}/hooks/update`, '#!/bin/sh\n[ "$1" != refs/heads/main ]\n', { mode: 0o755 });
    const { code, json } = await propose('3d', '--push');
    expect([code, json['published'], onOrigin('tag')]).toEqual([1, false, '']);
    const retry = await people.runAs('anna', 'trust', 'policy', 'sign', '--pr');
    expect([retry.code, retry.json['missing']]).toEqual([0, 1]);
    expect(onOrigin('show', `${proposalBranch()}:${SECOND}`)).toContain('maxLifetime: 3d');
  });

  it.each(['main', '--detach'])('leaves a checkout of %s as it is with --pr, and can be repeated', async (where) => {
    people.git('switch', '-q', where);
    writeFileSync(people.pathInClone('stacks/shop/compose.yaml'), 'an edit\n');
    const readCheckout = () => people.git('status', '--porcelain=v2', '--branch');
    const before = readCheckout();
    mkdirSync(`${origin}/hooks`, { recursive: true });
    writeFileSync(`${origin}/hooks/update`, '#!/bin/sh\nfalse\n', { mode: 0o755 });
    expect((await propose()).code).toBe(1);
    expect(readCheckout()).toBe(`${before}\n? ${SECOND}`);

    rmSync(`${origin}/hooks/update`);
    people.git('add', SECOND);
    for (const _ of [1, 2]) {
      const { code, err } = await people.runAs('anna', 'trust', 'policy', 'sign', '--pr');
      expect(code, err).toBe(0);
      expect(readCheckout()).toBe(before);
    }
    expect(onOrigin('diff', '--name-only', 'main', proposalBranch())).toBe(SECOND);
    merge(proposalBranch(), 'squash');
    people.git('pull', '-q', '--ff-only', 'origin', 'main');
    expect(people.read(SECOND)).toContain('maxLifetime: 3d');
  });

  it('publishes nothing if the signature does not count', async () => {
    await propose();
    const { code, json } = await signIn(cloneAs('mallory'), '--push');
    expect([code, json['published'], onOrigin('tag').split('\n').length]).toEqual([5, false, 1]);
  });

  it('renews the signature on a version that is in effect', async () => {
    const [bert, cleo] = [cloneAs('bert'), cloneAs('cleo')];
    await propose();
    const { tag } = (await signIn(bert, '--push')).json;
    merge(proposalBranch(), 'squash');
    expect((await signIn(cleo, '2', '--push')).json).toMatchObject({ version: 2, principal: 'cleo', lacks: null });
    onOrigin('tag', '-d', String(tag));
    expect(await versionIn(cloneAs('anna'))).toBe(2);
  });
});

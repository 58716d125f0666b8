// Tests --push and --pr against a real bare repository.
import { rmSync, writeFileSync } from 'node:fs';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { openClone } from '../../../src/adapters/git/clone/clone.ts';
import { type Run, type RunInput, run } from '../../../src/adapters/process/run.ts';
import type { CloneForge } from '../../../src/app/clone/forge-connection.ts';
import { Fault } from '../../../src/core/fault.ts';
import type { Forge, NewPullRequest } from '../../../src/ports/forge.ts';
import type { TerminalOptions } from '../fake-terminal.ts';
import { type SignerName, SigningFixture } from '../signing-fixture.ts';

const template = new SigningFixture();
let people: SigningFixture;
const PURGE = ['request', 'purge', 'shop', '--volumes', 'all'];

beforeAll(async () => {
  await template.initTrust();
  template.sh('git', 'clone', '-q', '--bare', template.fleet, template.file('origin.git'));
  template.git('remote', 'add', 'origin', template.file('origin.git'));
});
beforeEach(() => {
  people = new SigningFixture(template);
});
afterEach(() => people.close());
afterAll(() => template.close());

const origin = (...args: string[]): string => people.sh('git', '-C', people.file('origin.git'), ...args);
const listTags = (git: typeof origin): string[] => git('tag').split('\n').filter(Boolean);
const listLocalTags = (): string[] => listTags((...args) => people.git(...args));
const refusePushes = (): void =>
  writeFileSync(people.file('origin.git/hooks/pre-receive'), '#!/bin/sh\nexit 1\n', { mode: 0o755 });
const acceptPushes = (): void => rmSync(people.file('origin.git/hooks/pre-receive'));

/** Adds a commit to the remote's main branch, which the clone does not have. */
function advanceMain(): string {
  const commit = origin(
    '-c',
    'user.name=x',
    '-c',
    'user.email=x@example.org',
    'commit-tree',
    '-p',
    'main',
    '-m',
    'Later',
    'main^{tree}',
  );
  origin('update-ref', 'refs/heads/main', commit);
  return commit;
}

/** Gives a signer a shallow, single-branch clone of their own. */
function cloneFor(name: SignerName) {
  const folder = people.file(`clone-${name}`);
  const settings = [
    'gpg.format=ssh',
    `user.signingkey=${people.file(`${name}.pub`)}`,
    'user.name=x',
    'user.email=x@example.org',
  ];
  const url = `file://${people.file('origin.git')}`;
  people.sh('git', 'clone', '-q', '--depth=1', ...settings.flatMap((setting) => ['-c', setting]), url, folder);
  const clone = () => openClone({ folder, run, env: people.env });
  return {
    git: (...args: string[]) => people.sh('git', '-C', folder, ...args),
    windlass: (...argv: string[]) => people.windlass([...argv, '--yes', '-o', 'json'], { clone }),
  };
}

function withForge(kind: CloneForge['kind'], createPullRequest: Forge['createPullRequest'] | null): TerminalOptions {
  const forge = createPullRequest && ({ createPullRequest } as Forge);
  return {
    connectForge: async () => ({ kind, forge, compareUrl: (base, head) => `https://forge.invalid/${base}...${head}` }),
  };
}

describe('request --pr', () => {
  it("branches from the remote's main, leaves the checkout alone, and resumes after the forge failed", async () => {
    const tip = advanceMain();
    people.commitFile('private.txt', 'not for the remote');
    writeFileSync(people.pathInClone('private.txt'), 'edited');
    const readCheckout = () => [people.git('status', '--porcelain=v2', '--branch'), people.git('branch')];
    const before = readCheckout();
    people.signAs('anna');
    const argv = [...PURGE, '--pr', '--yes', '-o', 'json'];
    const failed = await people.windlass(
      argv,
      withForge('gitea', () => Promise.reject(new Fault('FORGE_UNREACHABLE', 'down'))),
    );
    expect([failed.code, failed.json['published'], failed.json['pullRequest']]).toEqual([1, true, null]);

    const opened: NewPullRequest[] = [];
    const create = async (request: NewPullRequest) => {
      opened.push(request);
      return { url: 'https://forge.invalid/1' } as never;
    };
    const { code, json } = await people.windlass(argv, withForge('gitea', create));
    const branch = `request/${failed.json['id']}`;
    expect([code, json['branch'], json['pullRequest'], json['missing']]).toEqual([
      0,
      branch,
      'https://forge.invalid/1',
      2,
    ]);
    expect(opened).toMatchObject([{ headBranch: branch, baseBranch: 'main' }]);
    expect(opened[0]?.body.match(/(?<=```sh\n)[^`]*/g)).toEqual(
      ['approve', 'reject'].map(
        (verb) => `windlass ${verb} ${json['id']} --push --sha256 ${String(json['sha256']).slice(0, 16)}\n`,
      ),
    );
    expect([origin('rev-parse', `${branch}^`), origin('rev-parse', 'main')]).toEqual([tip, tip]);
    expect([listTags(origin), listLocalTags()]).toEqual([json['tags'], json['tags']]);
    expect(readCheckout()).toEqual(before);
  });

  it('asks GitLab for the merge request with push options if there is no token', async () => {
    origin('config', 'receive.advertisePushOptions', 'true');
    const hook =
      '#!/bin/sh\n[ "$GIT_PUSH_OPTION_0 $GIT_PUSH_OPTION_1" = "merge_request.create merge_request.target=main" ] && echo https://forge.invalid/a/-/merge_requests/7\n';
    writeFileSync(people.file('origin.git/hooks/post-receive'), hook, { mode: 0o755 });
    people.signAs('anna');
    const { code, json } = await people.windlass([...PURGE, '--pr', '--yes', '-o', 'json'], withForge('gitlab', null));
    expect([code, json['pullRequest']]).toEqual([0, 'https://forge.invalid/a/-/merge_requests/7']);
  });

  it('refuses a misspelled stack before signing, unless --allow-unknown is given', async () => {
    const argv = ['request', 'purge', 'shpo', '--volumes', 'all', '--pr'];
    expect([(await people.runAs('anna', ...argv)).code, listLocalTags()]).toEqual([3, []]);
    const { code, json } = await people.runAs('anna', ...argv, '--allow-unknown');
    expect([code, json['published'], json['pullRequest']]).toEqual([0, true, null]);
  });
});

describe('request --push', () => {
  it('takes neither a copy nor a deleted stack for a misspelling of a similar name', {
    tags: 'release-only',
  }, async () => {
    const purge = async (stack: string) =>
      (await people.runAs('anna', 'request', 'purge', stack, '--volumes', 'all', '--push')).code;
    expect(await purge('shop2')).toBe(3);
    expect((await people.runAs('anna', 'request', 'clone', 'shop', '--target', 'shop2', '--push')).code).toBe(0);
    people.commitFile('other.yaml', 'name: shop3\n');
    people.git('rm', '-q', 'other.yaml');
    people.git('commit', '-qm', 'Remove');
    people.git('push', '-q', 'origin', 'main');
    expect([await purge('shop2'), await purge('shop3')]).toEqual([0, 0]);
  });

  it('resumes the same request after a failed push, although main has moved', async () => {
    refusePushes();
    const failed = await people.runAs('anna', ...PURGE, '--push');
    expect([failed.code, failed.json['published'], listTags(origin)]).toEqual([1, false, []]);
    acceptPushes();
    const tip = advanceMain();
    const { code, json } = await people.runAs('anna', ...PURGE, '--push');
    expect([code, json['id'], json['published']]).toEqual([0, failed.json['id'], true]);
    expect([origin('rev-parse', 'main^'), origin('ls-tree', '--name-only', 'main', 'requests/')]).toEqual([
      tip,
      json['path'],
    ]);
    expect([listTags(origin), listLocalTags()]).toEqual([failed.json['tags'], failed.json['tags']]);
  });

  it('resumes only a request with the same --not-before', { tags: 'release-only' }, async () => {
    refusePushes();
    const request = async (delay: string) =>
      (await people.runAs('anna', ...PURGE, '--push', '--not-before', delay)).json['id'];
    const first = await request('1h');
    expect(await request('2d')).not.toBe(first);
    expect(await request('1h')).toBe(first);
  });

  it('also signs the approval if the requester alone meets the rules', async () => {
    people.git('reset', '-q', '--hard', 'HEAD~1');
    await people.runAs('anna', 'trust', 'init', '--admin', `anna=${people.file('anna.pub')}`);
    people.git('push', '-qf', 'origin', 'main');
    const { code, json } = await people.runAs('anna', ...PURGE, '--push');
    expect([code, json['missing'], listTags(origin).length]).toEqual([0, 0, 2]);
    expect([people.git('rev-parse', 'HEAD'), people.git('status', '--porcelain')]).toEqual([
      origin('rev-parse', 'main'),
      '',
    ]);
    const unapproved = await people.runAs('anna', ...PURGE, '--reason', 'later', '--push', '--no-approve');
    expect(unapproved.json['missing']).toBe(1);
  });
});

describe('requests ID in a clone', () => {
  it('shows who has signed an unmerged request, and claims no state once it was merged', async () => {
    await people.runAs('anna', ...PURGE, '--id', 'one', '--pr');
    await people.runAs('bert', 'approve', 'one', '--push');
    const cleo = cloneFor('cleo');
    const clone = () => openClone({ folder: cleo.git('rev-parse', '--show-toplevel'), run, env: people.env });
    const show = async () => (await people.windlass(['requests', 'one', '--published', '-o', 'json'], { clone })).json;
    const signers = { requester: 'anna', approvedBy: ['bert'] };
    expect(await show()).toMatchObject({ ...signers, state: 'awaitingApprovals', missing: 1, mayStillSign: ['cleo'] });
    origin('update-ref', 'refs/heads/main', 'request/one');
    expect(await show()).toMatchObject({ ...signers, state: 'unknown' });
  });
});

describe('approve and reject with --push', () => {
  it('starts few git processes, and lists no path of a commit twice', async () => {
    async function listGitCalls(name: SignerName, ...argv: string[]): Promise<readonly string[]> {
      const calls: string[] = [];
      const counting = (input: RunInput) => {
        calls.push(input.args.join(' '));
        return run(input);
      };
      const clone = () => openClone({ folder: people.fleet, run: counting as Run, env: people.env });
      people.signAs(name);
      expect((await people.windlass([...argv, '--push', '--yes'], { clone })).code).toBe(0);
      return calls;
    }
    const requested = await listGitCalls('anna', ...PURGE, '--id', 'one');
    const approved = await listGitCalls('bert', 'approve', 'one');
    expect(requested.length).toBeLessThanOrEqual(50);
    expect(approved.length).toBeLessThanOrEqual(38);
    const listings = approved.filter((call) => call.includes(' ls-tree '));
    expect(listings).toEqual([...new Set(listings)]);
  });

  it('names ssh-add for a locked key, and leaves no tag behind', { tags: 'release-only' }, async () => {
    await people.runAs('anna', ...PURGE, '--id', 'one', '--pr');
    const tags = listLocalTags();
    people.sh('ssh-keygen', '-q', '-p', '-N', 'a passphrase', '-f', people.file('bert'));
    const { code, out, err } = await people.runAs('bert', 'approve', 'one', '--push');
    expect(out + err).toMatch(/SIGNING_FAILED[\s\S]*ssh-add/);
    expect([code === 0, listLocalTags()]).toEqual([false, tags]);
  });

  const request = (reason: string, ...more: string[]) =>
    people.runAs('anna', ...PURGE, '--id', 'one', '--reason', reason, '--pr', ...more);

  it('lets two people sign at once from shallow clones, for a request that only a pull request has', {
    tags: 'release-only',
  }, async () => {
    await request('closed');
    origin('update-ref', 'refs/pull/1/head', 'request/one');
    origin('branch', '-D', 'request/one');
    const clones = [cloneFor('bert'), cloneFor('cleo')];
    const results = await Promise.all(clones.map((clone) => clone.windlass('approve', 'one', '--push')));
    expect(results.map(({ code, json }) => [code, json['counts'], json['published']])).toEqual(
      Array(2).fill([0, true, true]),
    );
    expect([clones[0]!.git('status', '-sb'), clones[0]!.git('ls-files', 'requests')]).toEqual([
      '## main...origin/main',
      '',
    ]);
    const again = await clones[0]!.windlass('approve', 'one', '--push');
    expect([again.json['state'], again.json['tag'], listTags(origin).length]).toEqual([
      'ready',
      results[0]!.json['tag'],
      3,
    ]);
  });

  it('exits with 1 while a rejection is unpublished, and then pushes the same tag', async () => {
    await request('closed');
    refusePushes();
    const failed = await people.runAs('bert', 'reject', 'one', '--push');
    expect([failed.code, failed.json['published']]).toEqual([1, false]);
    acceptPushes();
    const { code, json } = await people.runAs('bert', 'reject', 'one', '--push');
    expect([code, json['state'], json['tag']]).toEqual([0, 'rejected', failed.json['tag']]);
    expect(listTags(origin)).toContain(json['tag']);
  });

  it('says that a rejection without --push is not published', async () => {
    await people.runAs('anna', ...PURGE, '--id', 'one', '--push');
    const { code, json, err } = await people.runAs('bert', 'reject', 'one');
    expect([code, json['published'], listTags(origin).length]).toEqual([0, false, 1]);
    expect(err).toMatch(/not published.*can still run/s);
  });

  it('withdraws an approval, and then the request', { tags: 'release-only' }, async () => {
    await request('closed');
    const [anna, bert] = [cloneFor('anna'), cloneFor('bert')];
    expect((await bert.windlass('approve', 'one', '--push')).json['missing']).toBe(1);
    expect((await bert.windlass('withdraw', 'one', '--push')).json).toMatchObject({ published: true, missing: 2 });
    const { code, json } = await anna.windlass('withdraw', 'one', '--push');
    expect([code, json['state'], json['published']]).toEqual([0, 'withdrawn', true]);
    expect([(await bert.windlass('approve', 'one', '--push')).code, listTags(origin).length]).toEqual([5, 4]);
  });

  it('signs one of two files with the same ID only if it is named or chosen', async () => {
    const first = String((await request('first')).json['sha256']);
    const second = String((await request('second', '--branch', 'other')).json['sha256']);
    const refused = await people.runAs('bert', 'approve', 'one', '--push');
    expect([refused.code, refused.err.includes(first), refused.err.includes(second)]).toEqual([3, true, true]);
    const declined = await people.windlass(['approve', 'one', '--push'], { tty: true, answer: '' });
    expect([declined.code, listLocalTags().length]).toEqual([4, 2]);
    const { code, json } = await people.runAs('bert', 'approve', 'one', '--push', '--sha256', second.slice(0, 16));
    expect([code, json['sha256']]).toEqual([0, second]);
  });

  it('counts no earlier signature once main has removed the request, although its branch still has it', async () => {
    await request('closed');
    people.git('pull', '-q', '--ff-only', 'origin', 'request/one');
    people.git('rm', '-q', 'requests/one.yaml');
    people.git('commit', '-qm', 'Cancel');
    people.git('push', '-q', 'origin', 'main');
    const { code } = await people.runAs('bert', 'approve', 'one', '--push');
    expect([code, listTags(origin).length, listLocalTags().length]).toEqual([5, 1, 1]);
  });
});

describe('a clone that is behind its remote', () => {
  it.each(['main', 'work'])('publishes a request with --push on the branch %s', async (branch) => {
    if (branch !== 'main') people.git('switch', '-q', '-c', branch);
    const tip = advanceMain();
    origin('update-ref', `refs/heads/${branch}`, tip);
    const { code, json } = await people.runAs('anna', ...PURGE, '--id', 'one', '--push');
    expect(code).toBe(0);
    expect(json['published']).toBe(true);
    expect(origin('rev-parse', `${branch}^`)).toBe(tip);
  });

  it('does not call an approval published while the remote lacks its request', async () => {
    advanceMain();
    await people.runAs('anna', ...PURGE, '--id', 'one', '--reason', 'unused');
    const { code, json, err } = await people.runAs('bert', 'approve', 'one', '--push');
    expect(code).toBe(1);
    expect(json['published']).toBe(false);
    people.sh('sh', '-c', `cd fleet && ${/next +(.*)/.exec(err)?.[1]}`);
    const second = await cloneFor('cleo').windlass('approve', 'one', '--push');
    expect(second.json['published']).toBe(true);
    expect(second.json['state']).toBe('ready');
  });
});

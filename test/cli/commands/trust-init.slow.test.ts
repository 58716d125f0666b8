// Tests `windlass trust init`, which creates the first policy and the anchor in a user's clone.
import { writeFileSync } from 'node:fs';
import { afterAll, afterEach, beforeEach, describe, expect, it } from 'vitest';
import { readAnchorHint } from '../../../src/core/trust/anchor-hint.ts';
import { hashFileBytes, readPolicy } from '../../../src/core/trust/policy/policy-file.ts';
import { SigningFixture } from '../signing-fixture.ts';

const template = new SigningFixture();
let people: SigningFixture;
beforeEach(() => {
  people = new SigningFixture(template);
});
afterEach(() => people.close());
afterAll(() => template.close());

const admin = (name: string) => ['--admin', `${name}=${people.file(`${name}.pub`)}`];
const start = () => people.commitFile('README.md', 'a fleet\n');
const policy = () => {
  const { version, diagnostics } = readPolicy({
    path: 'trust/policy/v0001.yaml',
    bytes: Buffer.from(people.read('trust/policy/v0001.yaml')),
  });
  expect(diagnostics).toEqual([]);
  return version!.policy;
};

describe('windlass trust init', () => {
  it('commits a valid policy that names every admin for every operation', async () => {
    start();
    const { code } = await people.runAs('anna', 'trust', 'init', ...admin('anna'), ...admin('bert'), ...admin('cleo'));
    expect(code).toBe(0);
    const { principals, admins, rules } = policy();
    expect(Object.keys(principals)).toEqual(['anna', 'bert', 'cleo']);
    expect(admins).toEqual({ members: ['anna', 'bert', 'cleo'], threshold: 2 });
    expect(rules.map((rule) => rule.operation)).toEqual(['restore', 'recover', 'clone', 'move', 'purge', 'deploy']);
    for (const rule of rules) expect(rule.stacks).toEqual(['*']);
    expect(rules.every((rule) => rule.requesterMayApprove === undefined)).toBe(true);
    expect(people.git('status', '--porcelain')).toBe('');
  });

  it('prints the anchor with the previous HEAD as genesis and the hash of the committed policy', async () => {
    start();
    const genesis = people.git('rev-parse', 'HEAD');
    people.signAs('anna');
    const { out, err } = await people.windlass(['trust', 'init', ...admin('anna'), ...admin('bert')]);
    const blob = people.sh('git', '-C', people.fleet, 'cat-file', 'blob', 'HEAD:trust/policy/v0001.yaml');
    expect(out).toBe(
      [
        'trust:',
        '  deploy: none',
        '  anchor:',
        `    fleet: "${policy().fleet}"`,
        '    ref: "refs/heads/main"',
        '    environment: "production"',
        `    genesis: "${genesis}"`,
        `    policy: "${hashFileBytes(Buffer.from(`${blob}\n`))}"`,
        '',
      ].join('\n'),
    );
    expect(err).toMatch(/windlass\.yaml on the controller/);
    expect(err).toMatch(/before the first request/);
    expect(readAnchorHint(Buffer.from(people.read('trust/anchor.yaml')))).toMatchObject({ hint: { genesis } });
  });

  it('signs its commit if git has a signing key', async () => {
    start();
    const { json } = await people.runAs('anna', 'trust', 'init', ...admin('anna'), ...admin('bert'));
    expect(json['signed']).toBe(true);
    expect(people.tryGit('verify-commit', 'HEAD')).toBe(0);
  });

  it('commits unsigned if git has no signing key', async () => {
    start();
    const { code, json } = await people.windlass(['trust', 'init', ...admin('anna'), '-o', 'json']);
    expect([code, json['signed']]).toEqual([0, false]);
    expect(people.tryGit('verify-commit', 'HEAD')).not.toBe(0);
  });

  it('accepts an OpenPGP key, and several keys for one admin', async () => {
    start();
    const { armored } = people.gpgKey('dora');
    const { code, err } = await people.runAs(
      'anna',
      'trust',
      'init',
      ...admin('anna'),
      ...['--admin', `anna=${people.file('bert.pub')}`],
      '--admin',
      `dora=${armored}`,
    );
    expect([code, err.includes('error')]).toEqual([0, false]);
    expect(policy().principals['anna']?.ssh).toHaveLength(2);
    expect(policy().principals['dora']?.openpgp).toHaveLength(1);
  });

  it('allows self-approval, with a warning, if there are too few admins', async () => {
    start();
    people.signAs('anna');
    const { code, err } = await people.windlass(['trust', 'init', ...admin('anna')]);
    expect(code).toBe(0);
    expect(err).toMatch(/approve their own/);
    expect(
      policy()
        .rules.slice(0, 5)
        .every((rule) => rule.requesterMayApprove === true),
    ).toBe(true);
  });

  it('accepts a custom environment and ref', async () => {
    start();
    const { json } = await people.runAs(
      'anna',
      'trust',
      'init',
      ...admin('anna'),
      '--environment',
      'staging',
      '--ref',
      'live',
    );
    expect(json['trust']).toMatchObject({ deploy: 'none', anchor: { environment: 'staging', ref: 'refs/heads/live' } });
  });

  it('does not commit staged changes', async () => {
    start();
    writeFileSync(people.pathInClone('staged.txt'), 'mine');
    people.git('add', 'staged.txt');
    await people.runAs('anna', 'trust', 'init', ...admin('anna'));
    expect(people.git('show', '--name-only', '--format=', 'HEAD').split('\n')).toEqual([
      'trust/anchor.yaml',
      'trust/policy/v0001.yaml',
    ]);
    expect(people.git('status', '--porcelain')).toBe('A  staged.txt');
  });

  it('runs no git hooks', async () => {
    start();
    writeFileSync(people.pathInClone('.git/hooks/post-commit'), '#!/bin/sh\ntouch ran\n', { mode: 0o755 });
    writeFileSync(people.pathInClone('.git/hooks/reference-transaction'), '#!/bin/sh\nexit 1\n', { mode: 0o755 });
    expect((await people.runAs('anna', 'trust', 'init', ...admin('anna'))).code).toBe(0);
    expect(people.git('status', '--porcelain')).toBe('');
  });

  it.each([
    ['no admin', () => [], /at least one admin/],
    ['a missing file', () => ['--admin', 'anna=/no/such.pub'], /cannot be read: ENOENT/],
    ['a secret key', () => ['--admin', `anna=${people.file('anna')}`], /secret key/],
    ['a name with spaces', () => ['--admin', `Anna B=${people.file('anna.pub')}`], /NAME=KEY-FILE/],
    [
      'a key under two names',
      () => [...admin('anna'), '--admin', `bert=${people.file('anna.pub')}`],
      /is also a key of/,
    ],
    [
      'a threshold above the number of admins',
      () => [...admin('anna'), '--threshold', '2'],
      /--threshold takes 1 to 1/,
    ],
    ['a ref with a space', () => [...admin('anna'), '--ref', 'a b'], /--ref a b/],
  ])('rejects %s with exit code 3 and commits nothing', async (_, argv, expected) => {
    start();
    const before = people.git('rev-parse', 'HEAD');
    const { code, err } = await people.windlass(['trust', 'init', ...argv()]);
    expect(err).toMatch(expected);
    expect(code).toBe(3);
    expect(people.git('rev-parse', 'HEAD')).toBe(before);
    expect(people.git('status', '--porcelain')).toBe('');
  });

  it('refuses a fleet that has a policy', async () => {
    await people.initTrust();
    const { code, err } = await people.runAs('anna', 'trust', 'init', ...admin('anna'));
    expect([code, /has a policy[\s\S]*windlass trust policy new/.test(err)]).toEqual([3, true]);
  });

  it('refuses uncommitted changes in trust/', async () => {
    start();
    people.sh('mkdir', '-p', people.pathInClone('trust'));
    writeFileSync(people.pathInClone('trust/anchor.yaml'), 'mine\n');
    const { code, err } = await people.runAs('anna', 'trust', 'init', ...admin('anna'));
    expect([code, /trust\/anchor\.yaml differs from HEAD/.test(err)]).toEqual([3, true]);
    expect(people.read('trust/anchor.yaml')).toBe('mine\n');
  });

  it('refuses a detached HEAD, a merge in progress and a folder outside git', async () => {
    start();
    people.git('checkout', '-q', '--detach');
    expect((await people.runAs('anna', 'trust', 'init', ...admin('anna'))).err).toMatch(
      /HEAD is detached[\s\S]*git switch/,
    );
    people.git('checkout', '-q', 'main');
    people.git('update-ref', 'MERGE_HEAD', 'HEAD');
    expect((await people.runAs('anna', 'trust', 'init', ...admin('anna'))).err).toMatch(/CLONE_REFUSED.*merge/);
    people.git('update-ref', '-d', 'MERGE_HEAD');
    people.sh('rm', '-rf', people.pathInClone('.git'));
    const { code, err } = await people.windlass(['trust', 'init', ...admin('anna')]);
    expect([code, err]).toEqual([3, expect.stringMatching(/CLONE_REFUSED.*work(ing)? tree/)]);
  });

  it('refuses a trust/ that is a symlink out of the clone', async () => {
    start();
    people.sh('mkdir', people.file('elsewhere'));
    people.sh('ln', '-s', people.file('elsewhere'), people.pathInClone('trust'));
    people.git('add', 'trust');
    people.git('commit', '-q', '-m', 'Link');
    const { code, err } = await people.runAs('anna', 'trust', 'init', ...admin('anna'));
    expect([code, err]).toEqual([3, expect.stringMatching(/CLONE_REFUSED.*trust .*link/)]);
    expect(people.sh('ls', people.file('elsewhere'))).toBe('');
  });

  it('shows the git configuration to set if the committer is unknown', async () => {
    start();
    people.git('config', '--unset', 'user.name');
    people.git('config', '--unset', 'user.email');
    people.git('config', 'user.useConfigOnly', 'true');
    const { code, err } = await people.windlass(['trust', 'init', ...admin('anna')]);
    expect(code).not.toBe(0);
    expect(err).toMatch(/git config user\.name/);
  });
});

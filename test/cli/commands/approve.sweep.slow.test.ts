// Tests approvals, rejections and withdrawals signed in a user's clone.
import { writeFileSync } from 'node:fs';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { AUTHORISATION_CODES } from '../../../src/core/trust/authorisation-codes.ts';
import { type SignerName, SigningFixture } from '../signing-fixture.ts';

const template = new SigningFixture();
let people: SigningFixture;
const ID = 'purge-shop';
beforeAll(async () => {
  await template.initTrust();
  await template.runAs('anna', 'request', 'purge', 'shop', '--volumes', 'pgdata', '--reason', 'closed', '--id', ID);
});
beforeEach(() => {
  people = new SigningFixture(template);
});
afterEach(() => people.close());
afterAll(() => template.close());

const approve = (name: SignerName, ...more: readonly string[]) => people.runAs(name, 'approve', ID, ...more);

describe('windlass approve', () => {
  it('creates an empty, signed, single-parent commit that git verifies and that counts towards the threshold', async () => {
    const parent = people.git('rev-parse', 'HEAD');
    const { code, json } = await approve('bert');
    expect([code, json['counts'], json['principal']]).toEqual([0, true, 'bert']);
    expect(json).toMatchObject({ state: 'awaitingApprovals', missing: 1, mayStillSign: ['cleo'] });
    expect(people.git('rev-parse', 'HEAD^@')).toBe(parent);
    expect(people.git('rev-parse', 'HEAD^{tree}')).toBe(people.git('rev-parse', `${parent}^{tree}`));
    expect(people.tryGit('verify-commit', 'HEAD')).toBe(0);
    const second = await approve('cleo');
    expect([second.code, second.json['state'], second.json['missing']]).toEqual([0, 'ready', 0]);
  });

  it('shows the environment, fleet, file and full hash before prompting, with --verbose', async () => {
    people.signAs('bert');
    const before = people.git('rev-parse', 'HEAD');
    const { code, err } = await people.windlass(['approve', ID, '--verbose'], { tty: true, answer: 'n' });
    for (const line of people.read(`requests/${ID}.yaml`).trim().split('\n')) expect(err).toContain(line);
    expect(err).toMatch(/sha256 {3}[0-9a-f]{64}/);
    expect(err).toMatch(/environment production/);
    expect(err).toMatch(/fleet {4}fleet-[0-9a-f]{24}/);
    expect(err).toMatch(/from +anna/);
    expect(err).toMatch(/pgdata .*permanently deleted/);
    expect(code).toBe(4);
    expect(people.git('rev-parse', 'HEAD')).toBe(before);
  });

  it('signs the committed file and warns about edits in the work tree', async () => {
    const { json: clean } = await approve('bert');
    writeFileSync(
      people.pathInClone(`requests/${ID}.yaml`),
      people.read(`requests/${ID}.yaml`).replace('pgdata', 'other'),
    );
    const { code, json, err } = await approve('cleo');
    expect(err).toMatch(/warning: .*work tree differs/);
    expect(err).not.toMatch(/other/);
    expect([code, json['sha256'], json['state']]).toEqual([0, clean['sha256'], 'ready']);
    expect(people.read(`requests/${ID}.yaml`)).toMatch(/other/);
  });

  it('warns about self-approval, does not count it and exits with 5', async () => {
    const { code, json, err } = await approve('anna');
    expect(err).toMatch(/warning: anna .*self-approval/);
    expect(err).toMatch(/will not count: requester-may-not-approve/);
    expect([code, json['counts']]).toEqual([5, false]);
  });

  it('does not count a key that is not in the policy', async () => {
    const result = await approve('mallory');
    expect([result.code, (result.json['lacks'] as { reason: string }).reason]).toEqual([5, 'unknown-key']);
    expect(result.err).toMatch(/warning: .*not in the policy/);
  });

  it('accepts a repeated approval, which a controller with a newer ledger needs, and counts it once', {
    tags: 'release-only',
  }, async () => {
    const first = await approve('bert');
    for (const again of [await approve('bert'), await approve('bert', '--tag')]) {
      expect([again.code, again.json['counts'], again.json['missing']]).toEqual([0, true, first.json['missing']]);
      expect(again.err).toMatch(/bert already approved/);
      expect(again.err).toContain(`signed by bert: ${AUTHORISATION_CODES['same-person'].help}`);
      expect(again.err).not.toMatch(/will not count|undo/);
    }
  });

  it('does not count if the request has no valid requester signature', async () => {
    people.commitFile('requests/unsigned.yaml', people.read(`requests/${ID}.yaml`).replace('"closed"', '"another"'));
    const { code, json, err } = await people.runAs('bert', 'approve', 'unsigned');
    expect(err).toMatch(/warning: request-unsigned/);
    expect([code, (json['lacks'] as { reason: string }).reason]).toEqual([5, 'nobody-asks']);
    expect(err).toContain('git fetch --tags');
  });

  it('escapes invisible characters and warns about a modified anchor hint', async () => {
    people.commitFile('requests/odd.yaml', people.read(`requests/${ID}.yaml`).replace('"closed"', '"clo\u202esed"'));
    expect((await people.runAs('bert', 'approve', 'odd')).err).toMatch(/reason +"clo\\u\{202e\}sed"/);
    expect((await people.runAs('bert', 'approve', ID)).err).not.toMatch(/anchor\.yaml was changed/);
    people.commitFile('trust/anchor.yaml', people.read('trust/anchor.yaml').replace('"production"', '"elsewhere"'));
    expect((await people.runAs('cleo', 'approve', ID)).err).toMatch(/anchor\.yaml was changed by [0-9a-f]{12}/);
  });

  it('does not commit staged changes', async () => {
    writeFileSync(people.pathInClone('staged.txt'), 'mine');
    people.git('add', 'staged.txt');
    await approve('bert');
    expect(people.git('show', '--name-only', '--format=', 'HEAD')).toBe('');
    expect(people.git('status', '--porcelain')).toBe('A  staged.txt');
  });

  it('expires with the request, or as --expires specifies', async () => {
    const { json } = await approve('bert');
    const [, expires] = /expires: "([^"]+)"/.exec(people.read(`requests/${ID}.yaml`)) ?? [];
    expect(json['expires']).toBe(expires);
    const { json: short } = await approve('cleo', '--expires', '1h');
    expect(Date.parse(String(short['expires']))).toBeLessThanOrEqual(Date.now() + 3_600_000);
    expect(short['counts']).toBe(true);
  });

  it("with --tag signs an annotated tag on the request's commit and moves no branch", async () => {
    const requestCommit = people.git('rev-parse', 'HEAD');
    people.commitFile('README.md', 'later\n');
    const head = people.git('rev-parse', 'HEAD');
    const { code, json } = await approve('bert', '--tag');
    expect([code, json['counts']]).toEqual([0, true]);
    expect(json['tag']).toMatch(/^windlass\/approve\/purge-shop\/[0-9a-f]{12}$/);
    expect(people.git('rev-parse', `${json['tag']}^{commit}`)).toBe(requestCommit);
    expect(people.git('cat-file', '-t', String(json['tag']))).toBe('tag');
    expect(people.tryGit('verify-tag', String(json['tag']))).toBe(0);
    expect(people.git('rev-parse', 'HEAD')).toBe(head);
  });

  it('with --tag replaces the request and approval signatures that a squash dropped', {
    tags: 'release-only',
  }, async () => {
    const main = people.git('rev-parse', `HEAD~1`);
    await approve('bert');
    people.git('checkout', '-q', '-b', 'squashed', main);
    people.git('merge', '-q', '--squash', 'main');
    people.git('commit', '-q', '-m', 'Ask for purge (#1)');
    // The released version made no tags.
    people.git('tag', '-d', ...people.git('tag').split('\n'));
    const lost = await approve('cleo', '--tag');
    expect([lost.code, lost.err.includes('request-unsigned')]).toEqual([5, true]);
    people.git('tag', '-d', String(lost.json['tag']));
    const again = await people.runAs('anna', 'request', 'sign', ID, '--tag');
    expect([again.code, again.json['state'], again.json['missing']]).toEqual([0, 'awaitingApprovals', 2]);
    await approve('bert', '--tag');
    const { code, json } = await approve('cleo', '--tag');
    expect([code, json['state']]).toEqual([0, 'ready']);
  });

  it('before the requester signs, shows a deadline and counts once they do', { tags: 'release-only' }, async () => {
    people.commitFile('requests/lost.yaml', people.read(`requests/${ID}.yaml`).replace('"closed"', '"lost"'));
    const early = await people.runAs('bert', 'approve', 'lost', '--tag');
    const { reason, untilMs } = early.json['lacks'] as { reason: string; untilMs: number };
    expect([early.code, early.json['counts'], reason]).toEqual([5, false, 'nobody-asks']);
    const waitsMs = untilMs - Date.now();
    expect([waitsMs > 4 * 60_000, waitsMs <= 5 * 60_000]).toEqual([true, true]);
    expect(early.err).toMatch(
      /bert and does not count yet: no requester has signed.*\n {2}help .*once the requester signs/,
    );
    expect(early.err).toMatch(/git push origin refs\/tags\/windlass\/approve\/lost/);
    expect(early.err).not.toMatch(/will not count|git tag -d/);
    const { json } = await people.runAs('anna', 'request', 'sign', 'lost', '--tag');
    expect([json['state'], json['missing'], json['mayStillSign']]).toEqual(['awaitingApprovals', 1, ['cleo']]);
  });

  it('before the requester signs, already rejects a lifetime that is too long', { tags: 'release-only' }, async () => {
    people.commitFile('requests/lost.yaml', people.read(`requests/${ID}.yaml`).replace('"closed"', '"lost"'));
    const { code, json, err } = await people.runAs('bert', 'approve', 'lost', '--tag', '--expires', '90d');
    expect([code, json['lacks']]).toEqual([5, expect.objectContaining({ reason: 'statement-lifetime' })]);
    expect(err).toMatch(/will not count: statement-lifetime[\s\S]*git tag -d/);
  });

  it('ignores an oversized commit with statement trailers', { tags: 'release-only' }, async () => {
    const messageFile = people.file('words');
    writeFileSync(messageFile, `large\n\n${'x'.repeat(2 * 1024 * 1024)}\n\nWindlass-Type: approve\n`);
    people.git('commit', '-q', '--allow-empty', '--no-gpg-sign', '-F', messageFile);
    expect((await approve('bert')).code).toBe(0);
  });

  it('requires --tag on a detached HEAD', { tags: 'release-only' }, async () => {
    people.git('checkout', '-q', '--detach');
    const { code, err } = await approve('bert');
    expect([code, /HEAD is detached[\s\S]*--tag/.test(err)]).toEqual([3, true]);
    expect((await approve('bert', '--tag')).code).toBe(0);
  });

  it('signs with an OpenPGP key', { tags: 'release-only' }, async () => {
    const { fingerprint, armored } = people.gpgKey('dora');
    people.git('rm', '-rq', 'trust', 'requests');
    people.git('commit', '-q', '-m', 'Begin anew');
    people.signAs('anna');
    await people.windlass([
      'trust',
      'init',
      '--threshold',
      '1',
      '--admin',
      `dora=${armored}`,
      '--admin',
      `anna=${people.file('anna.pub')}`,
    ]);
    await people.runAs('anna', 'request', 'purge', 'shop', '--volumes', 'all', '--reason', 'x', '--id', ID);
    people.git('config', 'gpg.format', 'openpgp');
    people.git('config', 'user.signingkey', fingerprint);
    for (const more of [[], ['--tag']]) {
      const { code, json } = await people.windlass(['approve', ID, '--yes', '-o', 'json', ...more]);
      // The second run repeats the approval, which is not an error.
      expect([code, json['principal'], json['state']]).toEqual([0, 'dora', 'ready']);
    }
    expect(people.tryGit('verify-commit', 'HEAD')).toBe(0);
  });

  it('lists the known requests if the ID is not in HEAD', { tags: 'release-only' }, async () => {
    const { code, err } = await people.runAs('bert', 'approve', 'purge-other');
    expect([
      code,
      /requests\/purge-other\.yaml not found.*\n {2}known {4}purge-shop\n {2}help {5}git fetch/.test(err),
    ]).toEqual([3, true]);
    writeFileSync(people.pathInClone('requests/draft.yaml'), 'x');
    expect((await people.runAs('bert', 'approve', 'draft')).err).toMatch(/in the work tree only/);
    expect((await people.runAs('bert', 'approve', '../x')).code).toBe(3);
  });

  it('refuses a request file that is a link, or not valid', async () => {
    people.sh('ln', '-s', 'purge-shop.yaml', people.pathInClone('requests/link.yaml'));
    people.git('add', 'requests/link.yaml');
    people.git('commit', '-q', '-m', 'Link');
    expect((await people.runAs('bert', 'approve', 'link')).code).toBe(3);
    people.commitFile('requests/bad.yaml', 'apiVersion: windlass/v1\nkind: Purge\nstak: shop\n');
    const { code, err } = await people.runAs('bert', 'approve', 'bad');
    expect([code, /SPEC_INVALID/.test(err)]).toEqual([3, true]);
  });
});

describe('windlass reject', () => {
  it('stops the request when an approver signs it, and an approval is refused afterwards', async () => {
    const { code, json } = await people.runAs('cleo', 'reject', ID, '--reason', 'not yet');
    expect([code, json['counts'], json['state']]).toEqual([0, true, 'rejected']);
    expect(people.git('log', '-1', '--format=%B')).toMatch(
      /^Reject purge-shop\n\nReason: not yet\n\nWindlass-Type: reject/,
    );
    const head = people.git('rev-parse', 'HEAD');
    const late = await approve('bert');
    expect([late.code, late.json['refused']]).toEqual([5, 'rejected-by-approver']);
    expect(people.git('rev-parse', 'HEAD')).toBe(head);
  });

  it('does not count a key that is not in the policy', async () => {
    const { code, json } = await people.runAs('mallory', 'reject', ID);
    expect([code, json['state']]).toEqual([5, 'awaitingApprovals']);
  });
});

describe('windlass withdraw', () => {
  it('withdraws the request when the requester signs', async () => {
    const { code, json } = await people.runAs('anna', 'withdraw', ID);
    expect([code, json['state']]).toEqual([0, 'withdrawn']);
  });

  it('withdraws only the approval when an approver signs', async () => {
    await approve('bert');
    const { code, json } = await people.runAs('bert', 'withdraw', ID);
    expect([code, json['state'], json['missing'], json['mayStillSign']]).toEqual([
      0,
      'awaitingApprovals',
      2,
      ['bert', 'cleo'],
    ]);
  });

  it('does not count if the signer neither requested nor approved', async () => {
    const { code, json, err } = await people.runAs('cleo', 'withdraw', ID);
    expect(err).toMatch(/warning: cleo neither/);
    expect([code, (json['lacks'] as { reason: string }).reason]).toEqual([5, 'nothing-to-withdraw']);
  });
});

describe('windlass request sign', () => {
  it('signs a request whose signature was lost', async () => {
    people.commitFile('requests/lost.yaml', people.read(`requests/${ID}.yaml`).replace('"closed"', '"lost"'));
    const { code, json } = await people.runAs('anna', 'request', 'sign', 'lost');
    expect([code, json['counts'], json['missing']]).toEqual([0, true, 2]);
    expect(people.tryGit('verify-commit', 'HEAD')).toBe(0);
  });

  it('accepts a repeated signature, which a controller with a newer ledger needs', async () => {
    const { code, json, err } = await people.runAs('anna', 'request', 'sign', ID, '--tag');
    expect([code, json['counts']]).toEqual([0, true]);
    expect(err).toContain(`signed by anna: ${AUTHORISATION_CODES['same-person'].help}`);
    expect(err).not.toMatch(/will not count|undo/);
  });

  it('warns about a second requester and does not count the signature', async () => {
    const { code, json, err } = await people.runAs('bert', 'request', 'sign', ID);
    expect(err).toMatch(/warning: anna already signed/);
    expect([code, (json['lacks'] as { reason: string }).reason]).toEqual([5, 'not-the-requester']);
  });
});

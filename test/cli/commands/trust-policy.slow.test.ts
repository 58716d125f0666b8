// Tests drafting and signing the next policy version in an admin's clone.
import { writeFileSync } from 'node:fs';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { openClone } from '../../../src/adapters/git/clone/clone.ts';
import { run } from '../../../src/adapters/process/run.ts';
import { CloneService } from '../../../src/app/clone/clone-service.ts';
import { hashFileBytes, readPolicy } from '../../../src/core/trust/policy/policy-file.ts';
import { SigningFixture } from '../signing-fixture.ts';

const SECOND = 'trust/policy/v0002.yaml';
const template = new SigningFixture();
let people: SigningFixture;
beforeAll(() => template.initTrust());
beforeEach(() => {
  people = new SigningFixture(template);
});
afterEach(() => people.close());
afterAll(() => template.close());

const draft = async (edit: (text: string) => string = (text) => text) => {
  expect((await people.windlass(['trust', 'policy', 'new'])).code).toBe(0);
  writeFileSync(people.pathInClone(SECOND), edit(people.read(SECOND)));
};
const sign = (name: 'anna' | 'bert' | 'cleo' | 'mallory', ...more: readonly string[]) =>
  people.runAs(name, 'trust', 'policy', 'sign', ...more);
const moreApprovals = (text: string) =>
  text
    .replace(/(operation: purge[\s\S]*?threshold: )2/, '$13')
    .replace(
      'approvers: [anna, bert, cleo]\n    threshold: 3',
      'approvers: [anna, bert, cleo]\n    requesterMayApprove: true\n    threshold: 3',
    );

describe('windlass trust policy new', () => {
  it('writes the next version number and the previous hash, and keeps all other text', async () => {
    const { out, err } = await people.windlass(['trust', 'policy', 'new']);
    expect(out).toBe(`${SECOND}\n`);
    expect(err).toMatch(/edit trust\/policy\/v0002\.yaml[\s\S]*windlass trust policy sign 2, by 2 of anna, bert, cleo/);
    const first = people.read('trust/policy/v0001.yaml');
    expect(people.read(SECOND)).toBe(
      first.replace('version: 1\n', `version: 2\nprevious: "${hashFileBytes(Buffer.from(first))}"\n`),
    );
    expect(people.git('status', '--porcelain')).toBe(`?? ${SECOND}`);
  });

  it('handles a previous version that is written as JSON', async () => {
    await draft((text) => JSON.stringify(readPolicy({ path: SECOND, bytes: Buffer.from(text) }).version!.policy));
    await sign('anna');
    await sign('bert');
    expect((await people.windlass(['trust', 'policy', 'new'])).code).toBe(0);
    const bytes = Buffer.from(people.read('trust/policy/v0003.yaml'));
    const { version } = readPolicy({ path: 'trust/policy/v0003.yaml', bytes });
    expect(version?.policy).toMatchObject({ version: 3, previous: hashFileBytes(Buffer.from(people.read(SECOND))) });
  });

  it('neither overwrites a draft nor drafts past a pending version', async () => {
    await draft((text) => `${text}# mine\n`);
    expect((await people.windlass(['trust', 'policy', 'new'])).err).toMatch(/v0002\.yaml.* exists/);
    expect(people.read(SECOND)).toMatch(/# mine/);
    await sign('anna');
    const { code, err } = await people.windlass(['trust', 'policy', 'new']);
    expect([code, err]).toEqual([3, expect.stringMatching(/version 2 .*not in effect/)]);
  });
});

describe('windlass trust policy new with --admin and --threshold', () => {
  const amend = (...flags: readonly string[]) => people.windlass(['trust', 'policy', 'new', ...flags]);
  const admin = (name: string, file = people.file(`${name}.pub`)) => `--admin=${name}=${file}`;
  const readDraft = () => readPolicy({ path: SECOND, bytes: Buffer.from(people.read(SECOND)) }).version!.policy;
  const everyone = ['anna', 'bert', 'cleo', 'mallory'];

  it('adds an admin with SSH and OpenPGP keys, and lists no key twice', async () => {
    const { armored } = people.gpgKey('mallory');
    for (const _ of [1, 2])
      expect((await amend(admin('mallory'), admin('mallory', armored), admin('anna'))).code).toBe(0);
    const { principals, admins, rules } = readDraft();
    expect(principals['anna']).toEqual({ ssh: [people.publicKey('anna')] });
    expect(principals['mallory']).toEqual({ ssh: [people.publicKey('mallory')], openpgp: [expect.any(String)] });
    expect(admins).toEqual({ members: everyone, threshold: 2 });
    for (const rule of rules) expect(rule.requesters).toEqual(everyone);
    expect(rules[0]).toMatchObject({ approvers: everyone, threshold: 2, maxLifetime: '7d' });
  });

  it('keeps the comments, the rules of particular stacks, a narrow list and a stricter threshold', async () => {
    const own = `  - { operation: purge, stacks: [db], requesters: [anna, bert, cleo], approvers: [anna, bert, cleo], threshold: 2 } # ours
  - { operation: move, stacks: ["*"], requesters: [anna], approvers: [bert, cleo], threshold: 2, minDelay: 1h }
`;
    await draft((text) => moreApprovals(text).replace('rules:\n', `rules:\n${own}`));
    const { code, err } = await amend(admin('mallory'), '--threshold=1');
    expect(code).toBe(0);
    expect(people.read(SECOND)).toContain(own);
    expect(readDraft().rules.map(({ threshold }) => threshold)).toEqual([2, 2, 1, 1, 1, 1, 3, undefined]);
    expect(err).toContain('admin threshold: 2 → 1');
  });

  it('lets the requester count when every admin must approve', async () => {
    expect((await amend('--threshold=3')).code).toBe(0);
    expect(readDraft().admins.threshold).toBe(3);
    expect(readDraft().rules[0]).toMatchObject({ threshold: 3, requesterMayApprove: true });
  });

  it('adds nobody to another rule through a YAML anchor', async () => {
    const own = '  - { operation: deploy, stacks: [db], requesters: *team }\n';
    await draft((text) => text.replace('members: ', 'members: &team ').replace('rules:\n', `rules:\n${own}`));
    expect((await amend(admin('mallory'))).code).toBe(0);
    expect(readDraft().admins.members).toEqual(everyone);
    expect(readDraft().rules[0]?.requesters).toEqual(['anna', 'bert', 'cleo']);
  });

  it('warns of a rule that needs fewer people than now', async () => {
    expect((await amend('--threshold=3')).err).not.toContain('fewer people');
    expect((await amend('--threshold=1')).err).toContain('rule 1 needs fewer people');
  });

  it("writes nothing for an impossible threshold, another person's key or no change", async () => {
    for (const flag of ['--threshold=4', '--threshold=0', admin('dora', people.file('anna.pub')), admin('anna')])
      expect((await amend(flag)).code, flag).toBe(3);
    expect(people.git('status', '--porcelain')).toBe('');
    expect((await sign('anna', '--threshold=3')).code).toBe(3);
  });
});

describe('windlass trust policy sign', () => {
  it('commits the draft with the first signature, and takes effect with enough of them', async () => {
    await draft(moreApprovals);
    const first = await sign('anna');
    expect([first.code, first.json['inEffect'], first.json['missing'], first.json['mayStillSign']]).toEqual([
      0,
      false,
      1,
      ['bert', 'cleo'],
    ]);
    expect(people.git('show', '--name-only', '--format=', 'HEAD')).toBe(SECOND);
    expect(people.git('status', '--porcelain')).toBe('');
    const second = await sign('bert', '2');
    expect([second.code, second.json['inEffect']]).toEqual([0, true]);
    expect(people.git('show', '--name-only', '--format=', 'HEAD')).toBe('');
    for (const rev of ['HEAD', 'HEAD~1']) expect(people.tryGit('verify-commit', rev)).toBe(0);
    expect((await sign('cleo', '2')).err).toMatch(/version 2 is already in effect/);
  });

  it('warns only the signer whose key the new version removes', async () => {
    people.sshKey('anna2');
    await draft((text) =>
      text.replace(people.publicKey('anna').split(' ')[1] ?? '', people.publicKey('anna2').split(' ')[1] ?? ''),
    );
    const warning = /version 2 removes your key[\s\S]*--tag/;
    people.signAs('anna');
    expect((await people.windlass(['trust', 'policy', 'sign'], { tty: true, answer: 'n' })).err).toMatch(warning);
    people.signAs('bert');
    expect((await people.windlass(['trust', 'policy', 'sign'], { tty: true, answer: 'n' })).err).not.toMatch(warning);
  });

  it('describes the changes before prompting', async () => {
    people.sshKey('dora');
    await draft((text) =>
      moreApprovals(text).replace('principals:\n', `principals:\n  dora:\n    ssh: ["${people.publicKey('dora')}"]\n`),
    );
    people.signAs('anna');
    const { code, err } = await people.windlass(['trust', 'policy', 'sign'], { tty: true, answer: 'n' });
    expect(err).toMatch(/\+.* principal dora with ssh SHA256:/);
    expect(err).toMatch(/\+.* rule 5: purge of \*: .*3 of anna, bert, cleo, self-approval/);
    expect(err).toMatch(/-.* rule 5: purge of \*: .*2 of anna, bert, cleo;/);
    expect(code).toBe(4);
    expect(people.git('status', '--porcelain')).toBe(`?? ${SECOND}`);
  });

  it('makes requests use the effective version, not a pending one', async () => {
    await draft(moreApprovals);
    await sign('anna');
    const requestPurge = async (reason: string) => {
      const argv = ['request', 'purge', 'shop', '--volumes', 'all', '--reason', reason, '--verbose'];
      const { code, err } = await people.runAs('anna', ...argv);
      expect(code, err).toBe(0);
      return err;
    };
    expect(await requestPurge('before')).toMatch(/policy {3}version 1[\s\S]*version 2 .*policy-unsigned/);
    await sign('bert');
    expect(await requestPurge('after')).toMatch(/policy {3}version 2/);
  });

  it('counts a signature made with --tag', async () => {
    await draft(moreApprovals);
    await sign('anna');
    const { code, json } = await sign('bert', '--tag');
    expect([code, json['inEffect']]).toEqual([0, true]);
    expect(people.tryGit('verify-tag', String(json['tag']))).toBe(0);
  });

  it('lets a new admin sign with a key that only the new version lists', async () => {
    people.sshKey('dora');
    await draft((text) =>
      text
        .replace('principals:\n', `principals:\n  dora:\n    ssh: ["${people.publicKey('dora')}"]\n`)
        .replace('members: [anna, bert, cleo]', 'members: [anna, dora]'),
    );
    await sign('anna');
    await sign('bert');
    people.git('config', 'user.signingkey', people.file('dora.pub'));
    const { code, json, err } = await people.windlass(['trust', 'policy', 'sign', '2', '--yes', '-o', 'json']);
    expect([code, json['principal'], json['inEffect']]).toEqual([0, 'dora', true]);
    expect(err).toMatch(/dora: .*only for the admins of version 2;.* version 1/);
  });

  it('exits with 5 if the signer is not an admin', async () => {
    await draft(moreApprovals);
    const { code, json, err } = await sign('mallory');
    expect([code, json['inEffect']]).toEqual([5, false]);
    expect(err).toMatch(/will not count: unknown-key/);
  });

  it.each([
    ['an invalid draft', (text: string) => text.replace('threshold: 2', 'threshold: 9'), /POLICY_INVALID.*threshold/],
    ['another fleet', (text: string) => text.replace(/fleet: ".*"/, 'fleet: "fleet-another"'), /another fleet/],
    [
      'a wrong previous hash',
      (text: string) => text.replace(/previous: "\w+/, `previous: "${'f'.repeat(64)}`),
      /does not follow version 1/,
    ],
  ])('rejects %s with exit code 3 and commits nothing', async (_, edit, expected) => {
    await draft(edit);
    const before = people.git('rev-parse', 'HEAD');
    const { code, err } = await sign('anna');
    expect(err).toMatch(expected);
    expect(code).toBe(3);
    expect(people.git('rev-parse', 'HEAD')).toBe(before);
  });

  it('refuses a version that is missing, out of order or has uncommitted changes', async () => {
    expect((await sign('anna')).err).toMatch(/trust\/policy\/v0002\.yaml.*\n {2}help {5}windlass trust policy new/);
    expect((await sign('anna', '1')).err).toMatch(/needs no signatures/);
    expect((await sign('anna', '3')).err).toMatch(/version 2 first/);
    await draft(moreApprovals);
    await sign('anna');
    writeFileSync(people.pathInClone(SECOND), `${people.read(SECOND)}# more\n`);
    const { code, err } = await sign('bert');
    expect([code, err]).toEqual([3, expect.stringMatching(/uncommitted changes[\s\S]*git restore/)]);
  });

  it('stays in effect in a clone after its signatures have expired', async () => {
    await draft(moreApprovals);
    await sign('anna', '--expires', '1h');
    expect((await sign('bert', '--expires', '1h')).json['inEffect']).toBe(true);
    const clone = await openClone({ folder: people.fleet, run, env: people.env });
    const twoHoursLater = new CloneService(clone, () => Date.now() + 2 * 3_600_000);
    expect((await twoHoursLater.readAuthority()).policy.version).toBe(2);
  });

  it('rejects invalid arguments', async () => {
    expect((await people.windlass(['trust', 'policy', 'sing'])).err).toMatch(/USAGE.*policy new.*policy sign/);
    expect((await people.windlass(['trust', 'policy', 'sign', 'v2'])).err).toMatch(/USAGE.*not v2/);
  });
});

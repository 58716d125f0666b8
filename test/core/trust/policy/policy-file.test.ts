// Tests policy file validation and rule matching.
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { parsePolicyPath, readPolicy } from '../../../../src/core/trust/policy/policy-file.ts';
import { findPolicyRule, listDeploySigners } from '../../../../src/core/trust/policy/policy-rule.ts';
import { loadPolicySigners } from '../../../../src/core/trust/policy/policy-signers.ts';
import { verifyStatement } from '../../../../src/core/trust/statement.ts';
import {
  admins,
  buildAnchor,
  buildPolicy,
  keys,
  NOW,
  type PolicyText,
  policyBytes,
  principals,
  restoreRule,
  SKEW,
  signStatement,
} from '../authorisation-fixtures.ts';
import { commitPayload, handEd25519, handRsa, insertSignature, Material, objectId } from '../signature-fixtures.ts';

const path = 'trust/policy/v0001.yaml';
/** Formats each diagnostic with the source line that it points to. */
const problems = (text: PolicyText, file = path) => {
  const bytes = policyBytes(text);
  const lines = bytes.toString().split('\n');
  return readPolicy({ path: file, bytes }).diagnostics.map(({ severity, code, summary, place }) => ({
    severity,
    code,
    summary,
    source: lines[place!.line - 1],
  }));
};
const problem = (source: string, phrase: string, severity = 'error') => ({
  severity,
  code: 'POLICY_INVALID',
  source: expect.stringContaining(source),
  summary: expect.stringContaining(phrase),
});

describe('a policy file', () => {
  it('is read with its digest', () => {
    expect(readPolicy({ path, bytes: policyBytes() }).diagnostics).toEqual([]);
    expect(buildPolicy().sha256).toMatch(/^[0-9a-f]{64}$/);
  });

  it('reports a threshold that several rules cannot meet once, with the reason', () => {
    const rule = { ...restoreRule, requesters: ['anna'], threshold: 3 };
    const rules = [rule, { ...rule, operation: 'purge' }];
    expect(problems({ rules })).toEqual([problem('"threshold": 3', 'requester')]);
  });

  it.each<readonly [string, PolicyText, ReturnType<typeof problem>]>([
    ['an unknown admin', { admins: { members: ['ana'], threshold: 1 } }, problem('"ana"', '`ana`')],
    ['an unknown requester', { rules: [{ ...restoreRule, requesters: ['zoe'] }] }, problem('"zoe"', '`zoe`')],
    ['an unknown approver', { rules: [{ ...restoreRule, approvers: ['bert', 'zoe'] }] }, problem('"zoe"', '`zoe`')],
    ['a threshold above the admins', { admins: { ...admins, threshold: 4 } }, problem('"threshold": 4', 'admin')],
    [
      'a threshold above the approvers',
      { rules: [{ ...restoreRule, threshold: 4 }] },
      problem('"threshold": 4', 'never be met'),
    ],
    [
      'a threshold that would need self-approval',
      { rules: [{ ...restoreRule, requesters: ['anna'], threshold: 3 }] },
      problem('"threshold": 3', 'never be met'),
    ],
    [
      'a threshold that some requesters can never meet',
      { rules: [{ ...restoreRule, threshold: 3 }] },
      problem('"threshold": 3', 'anna', 'warning'),
    ],
    [
      'a rule without approvers',
      { rules: [{ operation: 'purge', stacks: ['*'], requesters: ['anna'], threshold: 1 }] },
      problem('{', '`approvers`'),
    ],
    [
      'a rule without a threshold',
      { rules: [{ operation: 'purge', stacks: ['*'], requesters: ['anna'], approvers: ['bert'] }] },
      problem('{', '`threshold`'),
    ],
    [
      'a deploy rule with approvers',
      { rules: [{ operation: 'deploy', stacks: ['*'], requesters: ['anna'], approvers: ['bert'] }] },
      problem('"approvers"', 'deploy'),
    ],
    [
      'a rule with exclusions only',
      { rules: [{ ...restoreRule, stacks: ['!shop'] }] },
      problem('"stacks"', 'no stack'),
    ],
    [
      'one key under two names',
      { principals: { ...principals, dora: { ssh: [`${keys.anna.line} me`] } } },
      problem(' me"', '`anna`'),
    ],
    [
      'a malformed key',
      { principals: { ...principals, dora: { ssh: ['ssh-ed25519 AAAAAAAAAAAAAAAAAAAAAAAA'] } } },
      problem('AAAAAAAAAAAAAAAAAAAAAAAA', 'invalid'),
    ],
    ['a weak key', { principals: { ...principals, dora: { ssh: [handRsa(1024).line] } } }, problem('ssh-rsa', 'weak')],
    ['version 1 with `previous`', { previous: 'f'.repeat(64) }, problem('"previous"', 'version 1')],
    ['version 2 without `previous`', { version: 2 }, problem('"version": 2', '`previous`')],
  ])('reports %s', (_, text, expected) => {
    expect(problems(text, text.version === 2 ? 'trust/policy/v0002.yaml' : path)).toEqual([expected]);
  });

  it.each<readonly [string, PolicyText]>([
    ['no threshold', { admins: { members: ['anna'], threshold: 0 } }],
    ['no members', { admins: { members: [], threshold: 1 } }],
    ['a rule threshold of 0', { rules: [{ ...restoreRule, threshold: 0 }] }],
    ['no requesters', { rules: [{ ...restoreRule, requesters: [] }] }],
    ['no approvers', { rules: [{ ...restoreRule, approvers: [] }] }],
    ['an unknown operation', { rules: [{ ...restoreRule, operation: 'destroy' as never }] }],
    ['an unknown field', { rules: [{ ...restoreRule, autoApprove: true } as never] }],
    ['a person without keys', { principals: { ...principals, dora: {} } }],
    ['a name that is a pattern', { principals: { ...principals, '*': { ssh: [keys.dora.line] } } }],
    ['a name of two words', { principals: { ...principals, 'a b': { ssh: [handEd25519().line] } } }],
    ['the name __proto__', JSON.parse(`{"principals": {"__proto__": {"ssh": ["${keys.dora.line}"]}}}`)],
    ['a key with options', { principals: { ...principals, dora: { ssh: [`cert-authority ${keys.dora.line}`] } } }],
  ])('is refused by its schema with %s', (_, text) => {
    expect(readPolicy({ path, bytes: policyBytes(text) }).version).toBeNull();
  });

  it('reports the line and column of an error', () => {
    const bytes = policyBytes({ admins: { members: ['anna', 'ber'], threshold: 1 } });
    const lines = bytes.toString().split('\n');
    const [diagnostic] = readPolicy({ path, bytes }).diagnostics;
    expect(diagnostic?.help).toContain('`bert`');
    const line = lines.findIndex((text) => text.includes('"ber"')) + 1;
    expect(diagnostic?.place).toEqual({ file: path, line, column: lines[line - 1]!.indexOf('"ber"') + 1 });
  });

  it('must have the canonical file name for its version', () => {
    expect(readPolicy({ path: 'trust/policy/v0003.yaml', bytes: policyBytes() }).version).toBeNull();
    expect(['v0001', 'v0012', 'v12345'].map((name) => parsePolicyPath(`trust/policy/${name}.yaml`))).toEqual([
      1, 12, 12345,
    ]);
    for (const name of ['v1', 'v00001', 'v0000', 'v01', 'V0001', 'v0001.old', 'x/v0001'])
      expect(parsePolicyPath(`trust/policy/${name}.yaml`)).toBeNull();
  });

  it('is refused if it is binary, oversized or malformed', () => {
    for (const bytes of [Buffer.from([0xff, 0xfe]), Buffer.alloc(1024 * 1024 + 1, 32), Buffer.from('a: [')])
      expect(readPolicy({ path, bytes }).version).toBeNull();
  });
});

describe('OpenPGP keys of a policy', () => {
  const m = new Material();
  afterAll(() => m.close());
  let anna = '';
  let armored = '';
  let other = '';
  beforeAll(() => {
    anna = m.gpgKey('Anna <anna@example.com>', 'ed25519');
    const bert = m.gpgKey('Bert <bert@example.com>', 'ed25519');
    armored = m.gpgExport(anna);
    other = m.gpgExport(bert);
  });
  const withKeys = (openpgp: readonly unknown[]): PolicyText => ({
    principals: { ...principals, anna: { openpgp } },
  });

  it('name their owner by the primary fingerprint', async () => {
    const policy = buildPolicy(withKeys([{ fingerprint: anna.toLowerCase(), key: armored }]));
    const signers = await loadPolicySigners(policy, buildAnchor().revoked);
    expect(signers.principals.get(anna)).toBe('anna');
    const unsigned = signStatement('anna', 'request', 'a'.repeat(64), policy.sha256, { isUnsigned: true });
    const message = Buffer.from(unsigned.bytes).toString().split('\n\n').slice(1).join('\n\n');
    const dated = NOW / 1000 - 3600;
    const payload = commitPayload({ message, dated });
    const bytes = insertSignature(payload, m.gpgSign(anna, payload, dated));
    const object = { oid: objectId('commit', bytes), type: 'commit', bytes };
    const reading = await verifyStatement(object, signers, new Date(NOW), SKEW);
    expect(reading).toMatchObject({ kind: 'statement', statement: { principal: 'anna', fingerprint: anna } });
    const revoked = await loadPolicySigners(policy, Buffer.from(`${anna}\n`));
    expect(await verifyStatement(object, revoked, new Date(NOW), SKEW)).toMatchObject({
      kind: 'refused',
      reason: 'revoked',
    });
  });

  it('must be one per entry, match their fingerprint and have one owner', () => {
    expect(problems(withKeys([`${armored}\n${other}`]))).toEqual([problem('BEGIN PGP', 'exactly one')]);
    expect(problems(withKeys([{ fingerprint: 'F'.repeat(40), key: armored }]))).toEqual([
      problem('"fingerprint"', 'does not match'),
    ]);
    expect(
      problems({ principals: { ...principals, anna: { openpgp: [armored] }, dora: { openpgp: [armored] } } }),
    ).toEqual([problem('BEGIN PGP', '`dora`')]);
    expect(
      problems(withKeys(['-----BEGIN PGP PUBLIC KEY BLOCK-----\n\nAAAA\n-----END PGP PUBLIC KEY BLOCK-----\n'])),
    ).toEqual([problem('BEGIN PGP', 'invalid')]);
  });
});

describe('a rule', () => {
  const policy = buildPolicy({
    rules: [
      { operation: 'deploy', stacks: ['db-*'], requesters: ['cleo'] },
      { operation: 'deploy', stacks: ['*', '!vault'], requesters: ['anna', 'bert'] },
      restoreRule,
    ],
  }).policy;

  it('is the first that matches the operation and stack', () => {
    expect(findPolicyRule(policy, 'restore', 'shop')?.index).toBe(2);
    expect(findPolicyRule(policy, 'restore', 'other')).toBeNull();
    expect(findPolicyRule(policy, 'purge', 'shop')).toBeNull();
  });

  it('lists the deploy signers, and none without a match', () => {
    expect(listDeploySigners(policy, 'db-main')).toEqual(['cleo']);
    expect(listDeploySigners(policy, 'shop')).toEqual(['anna', 'bert']);
    expect(listDeploySigners(policy, 'vault')).toEqual([]);
  });
});

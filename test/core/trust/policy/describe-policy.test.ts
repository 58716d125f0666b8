// Tests how rules and policy changes are displayed, and the generated policy and anchor files.
import { describe, expect, it } from 'vitest';
import { formatAnchorBlock, formatAnchorHint, readAnchorHint } from '../../../../src/core/trust/anchor-hint.ts';
import { describePolicyRule, diffPolicies } from '../../../../src/core/trust/policy/describe-policy.ts';
import { draftNextPolicy } from '../../../../src/core/trust/policy/next-policy.ts';
import { policyPath, readPolicy } from '../../../../src/core/trust/policy/policy-file.ts';
import { generateStarterPolicy, parsePublicKeyFile } from '../../../../src/core/trust/policy/starter-policy.ts';
import { findRequestRules } from '../../../../src/core/trust/request/request-rules.ts';
import {
  buildPolicy,
  DAY,
  keys,
  type PolicyText,
  principals,
  restoreRule,
  secondKeys,
} from '../authorisation-fixtures.ts';

const describeChanges = (before: PolicyText, after: PolicyText) =>
  diffPolicies(buildPolicy(before).policy, buildPolicy(after).policy).map(({ sign, text }) => `${sign} ${text}`);
const admins = { members: ['anna', 'bert', 'cleo'], threshold: 2 };
const deploy = { operation: 'deploy', stacks: ['*'], requesters: ['anna'] } as const;

describe('a rule description', () => {
  it('shows requesters, approvers, lifetime and delay', () => {
    expect(
      describePolicyRule({ ...restoreRule, stacks: ['shop'], requesters: ['anna'], approvers: ['bert'], threshold: 1 }),
    ).toBe('restore of shop: requested by anna; approved by 1 of bert');
    expect(
      describePolicyRule({
        ...{
          operation: 'purge',
          stacks: ['*', '!db'],
          requesters: ['anna'],
          approvers: ['anna', 'bert'],
          threshold: 2,
        },
        ...{ requesterMayApprove: true, maxLifetime: '7d', minDelay: '1h' },
      } as Parameters<typeof describePolicyRule>[0]),
    ).toBe(
      'purge of *, !db: requested by anna; approved by 2 of anna, bert, self-approval allowed; valid for at most 7d; runs 1h after the last approval',
    );
    expect(describePolicyRule({ ...deploy, stacks: ['*'], requesters: ['anna', 'bert'] })).toBe(
      'deploy of *: signed by one of anna, bert',
    );
  });
});

describe('the difference of two policies', () => {
  it('is empty for the same content', () => {
    expect(describeChanges({}, {})).toEqual([]);
  });

  it.each<[string, PolicyText, PolicyText, readonly (string | RegExp)[]]>([
    [
      'a new principal',
      { principals: { ...principals } },
      { principals: { ...principals, emil: { ssh: [keys.emil.line] } } },
      [/^\+ principal emil with ssh SHA256:/],
    ],
    [
      'a replaced key',
      {},
      { principals: { ...principals, cleo: { ssh: [secondKeys.cleo.line] } } },
      [/^\+ key of cleo: ssh SHA256:/, /^- key of cleo: ssh SHA256:/],
    ],
    ['another threshold', { admins }, { admins: { ...admins, threshold: 3 } }, ['~ admin threshold: 2 → 3']],
    ['a removed admin', { admins }, { admins: { members: ['anna', 'bert'], threshold: 2 } }, ['- admin cleo']],
    [
      'a new rule',
      { rules: [restoreRule] },
      { rules: [restoreRule, deploy] },
      ['+ rule 2: deploy of *: signed by one of anna'],
    ],
    [
      'another order',
      { rules: [restoreRule, deploy] },
      { rules: [deploy, restoreRule] },
      ['~ rule order (the first matching rule applies)'],
    ],
  ])('shows %s', (_, before, after, lines) => {
    const found = describeChanges(before, after);
    expect(found).toHaveLength(lines.length);
    for (const [index, line] of lines.entries())
      if (typeof line === 'string') expect(found[index]).toBe(line);
      else expect(found[index]).toMatch(line);
  });
});

describe('the first policy', () => {
  const admin = (name: string, line: string) => ({ name, keys: [{ kind: 'ssh', line } as const] });

  it.each([
    [['anna'], 1],
    [['anna', 'bert'], 1],
    [['anna', 'bert'], 2],
    [['true', '007', 'a@b.c+d', 'null'], 3],
  ] as const)('of %j with threshold %i is valid without a warning', (names, threshold) => {
    const lines = Object.values(keys).map((key) => key.line);
    const text = generateStarterPolicy({
      fleet: 'fleet-1234',
      admins: names.map((name, index) => admin(name, lines[index]!)),
      threshold,
    });
    const { version, diagnostics } = readPolicy({ path: policyPath(1), bytes: Buffer.from(text) });
    expect(diagnostics).toEqual([]);
    expect(version?.policy.admins).toEqual({ members: names, threshold });
    const next = readPolicy({ path: policyPath(2), bytes: Buffer.from(draftNextPolicy(version!)) });
    expect(next.diagnostics).toEqual([]);
    expect(next.version?.policy).toEqual({ ...version!.policy, version: 2, previous: version!.sha256 });
  });
});

describe('a key file', () => {
  it.each([
    ['', /0 lines/],
    ['hello world', /\S/],
    ['-----BEGIN OPENSSH PRIVATE KEY-----\nx\n', /secret key/],
    [`${keys.anna.line}\n${keys.bert.line}\n`, /2 lines/],
    ['-----BEGIN PGP PUBLIC KEY BLOCK-----\n\nAAAA\n-----END PGP PUBLIC KEY BLOCK-----\n', /\S/],
  ])('%j is refused', (text, expected) => {
    const read = parsePublicKeyFile(text);
    expect('error' in read ? read.error : 'taken').toMatch(expected);
    expect('error' in read).toBe(true);
  });

  it('may have comments and Windows line ends', () => {
    expect(parsePublicKeyFile(`# mine\r\n${keys.anna.line} anna@laptop\r\n`)).toEqual({
      key: { kind: 'ssh', line: `${keys.anna.line} anna@laptop` },
    });
  });
});

describe('the anchor hint', () => {
  const hint = {
    fleet: 'fleet-1234',
    ref: 'refs/heads/main',
    environment: 'the "first"',
    genesis: 'a'.repeat(40),
    policy: 'b'.repeat(64),
  };

  it('round-trips', () => {
    expect(readAnchorHint(Buffer.from(formatAnchorHint(hint)))).toEqual({ hint });
    expect(formatAnchorBlock(hint)).toContain('trust:\n  deploy: none\n  anchor:\n    fleet: "fleet-1234"\n');
  });

  it.each([
    ['', /\S/],
    ['kind: Policy\n', /kind: TrustAnchor/],
    [formatAnchorHint({ ...hint, genesis: 'main' }), /`genesis`/],
    [formatAnchorHint({ ...hint, ref: 'refs/heads/a b' }), /`ref`/],
  ])('is refused as %j', (text, expected) => {
    const read = readAnchorHint(Buffer.from(text));
    expect('error' in read ? read.error : '').toMatch(expected);
  });
});

describe('the rules for a request', () => {
  const common = { reason: 'x', expires: '2026-12-01T00:00:00Z', apiVersion: 'windlass/v1' } as const;

  it('cover every affected stack, and allow only requesters common to all', () => {
    const policy = buildPolicy({
      rules: [
        { ...restoreRule, stacks: ['shop'], requesters: ['anna', 'dora'], maxLifetime: '2h' },
        { ...restoreRule, stacks: ['db-*'], requesters: ['dora'], approvers: ['bert', 'cleo'], threshold: 1 },
      ],
    });
    const archive = 'c'.repeat(64);
    const rules = findRequestRules({ ...common, kind: 'Restore', stack: 'shop', target: 'db-1', archive }, policy, DAY);
    expect(rules).toMatchObject({ requesters: ['dora'], approvers: ['anna', 'bert', 'cleo'] });
    expect(rules.matching.map(({ rule }) => rule.threshold)).toContain(2);
    expect([rules.maxLifetimeMs, rules.unmatchedStacks]).toEqual([7_200_000, []]);
    expect(
      findRequestRules({ ...common, kind: 'Restore', stack: 'other', archive }, policy, DAY).unmatchedStacks,
    ).toEqual(['other']);
  });
});

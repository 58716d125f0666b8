// Policy chain: which version is in effect, and why a later one is not.
import { describe, expect, it } from 'vitest';
import {
  type PolicyChainInput,
  resolvePolicyChain,
  type StoredPolicy,
} from '../../../../src/core/trust/policy/policy-chain.ts';
import { policyPath } from '../../../../src/core/trust/policy/policy-file.ts';
import type { RawGitObject } from '../../../../src/core/trust/signature/verify-signature.ts';
import {
  admins,
  buildAnchor,
  buildPolicy,
  DAY,
  evaluate,
  HOUR,
  hashFileBytes,
  keys,
  type Name,
  NOW,
  type PolicyText,
  policyBytes,
  principals,
  requestBytes,
  resigned,
  restoreRule,
  type StatementOverrides,
  secondKeys,
  signStatement,
} from '../authorisation-fixtures.ts';
import { handRsa } from '../signature-fixtures.ts';

const first = policyBytes();
const wider = { ...restoreRule, stacks: ['*'] };
const second = policyBytes({ version: 2, previous: hashFileBytes(first), rules: [wider] });
const file = (version: number, bytes: Buffer) => ({ path: policyPath(version), bytes });
const storedPolicy = (version: number, bytes: Buffer, more: Partial<StoredPolicy> = {}): StoredPolicy => ({
  anchor: buildAnchor().policySha256,
  version,
  sha256: hashFileBytes(bytes),
  bytes,
  ...more,
});
/** An admin signs `next` while `before` is in effect. */
const sign = (who: Name, next: Buffer, before: Buffer = first, more: StatementOverrides = {}): RawGitObject =>
  signStatement(who, 'policy', hashFileBytes(next), hashFileBytes(before), more);

const chain = (more: Partial<PolicyChainInput> = {}) =>
  resolvePolicyChain({
    anchor: buildAnchor(),
    files: [file(1, first)],
    last: null,
    objects: [],
    now: new Date(NOW),
    ...more,
  });

/** Formats the version in effect, followed by `VERSION:REASON` of any drift. */
async function summarize(more: Partial<PolicyChainInput> = {}): Promise<string> {
  const { effective, drift } = await chain(more);
  return `${effective?.version ?? 'none'} ${drift === null ? '-' : `${drift.version}:${drift.reason}`}`;
}

describe('version 1', () => {
  it('is in effect when it is the one that the anchor names', async () => {
    expect(await summarize()).toBe('1 -');
  });

  it('has no effect if it is modified, missing, invalid or for another fleet', async () => {
    expect(await summarize({ files: [file(1, policyBytes({ rules: [wider] }))] })).toBe('none 1:policy-not-anchored');
    expect(await summarize({ files: [] })).toBe('none 1:policy-file-absent');
    const broken = policyBytes({ admins: { members: ['nobody'], threshold: 1 } });
    expect(
      await summarize({ files: [file(1, broken)], anchor: buildAnchor({ policySha256: hashFileBytes(broken) }) }),
    ).toBe('none 1:policy-invalid');
    const foreign = policyBytes({ fleet: 'fleet-other' });
    expect(
      await summarize({ files: [file(1, foreign)], anchor: buildAnchor({ policySha256: hashFileBytes(foreign) }) }),
    ).toBe('none 1:policy-other-fleet');
  });

  it('reports the position of a validation error', async () => {
    const broken = policyBytes({ admins: { members: ['nobody'], threshold: 1 } });
    const { drift } = await chain({
      files: [file(1, broken)],
      anchor: buildAnchor({ policySha256: hashFileBytes(broken) }),
    });
    expect(drift?.detail).toMatch(/^trust\/policy\/v0001\.yaml:\d+:\d+: .*`nobody`/);
  });
});

describe('the next version', () => {
  const files = [file(1, first), file(2, second)];

  it('takes effect when enough distinct admins signed its hash', async () => {
    const { effective, drift } = await chain({ files, objects: [sign('anna', second), sign('bert', second)] });
    expect([effective?.version, effective?.sha256, drift]).toEqual([2, hashFileBytes(second), null]);
  });

  it('lists its signers and the remaining admins while pending', async () => {
    const { effective, drift } = await chain({ files, objects: [sign('anna', second)] });
    expect(effective?.version).toBe(1);
    expect(drift).toMatchObject({
      version: 2,
      reason: 'policy-unsigned',
      signed: ['anna'],
      mayStillSign: ['bert', 'cleo'],
      missing: 1,
    });
  });

  it.each<readonly [string, () => readonly RawGitObject[]]>([
    ['nobody', () => []],
    ['one admin with two keys', () => [sign('bert', second), sign('bert', second, first, { key: secondKeys.bert })]],
    [
      'one admin, with the same statement under two IDs',
      () => {
        const once = sign('anna', second);
        return [once, resigned(once, keys.anna)];
      },
    ],
    ['one admin and a non-admin', () => [sign('anna', second), sign('dora', second)]],
    ['one admin and an unknown key', () => [sign('anna', second), sign('mallory', second)]],
    [
      'one admin, and another one unsigned',
      () => [sign('anna', second), sign('bert', second, first, { isUnsigned: true })],
    ],
    ['two admins, one for another file', () => [sign('anna', second), sign('bert', first)]],
    [
      'admins of whom one approved it as if it were a request',
      () => [sign('anna', second), signStatement('bert', 'approve', hashFileBytes(second), hashFileBytes(first))],
    ],
    ['admins of whom one names another policy before it', () => [sign('anna', second), sign('bert', second, second)]],
    [
      'two admins, one for another fleet',
      () => [sign('anna', second), sign('bert', second, first, { fleet: 'fleet-other' })],
    ],
    [
      'two admins, one for another ref',
      () => [sign('anna', second), sign('bert', second, first, { ref: 'refs/heads/other' })],
    ],
    [
      'two admins, one for another environment',
      () => [sign('anna', second), sign('bert', second, first, { environment: 'staging' })],
    ],
    ['admins of whom one has expired', () => [sign('anna', second), sign('bert', second, first, { expiresMs: NOW })]],
    [
      'admins of whom one is future-dated',
      () => [sign('anna', second), sign('bert', second, first, { datedMs: NOW + HOUR })],
    ],
    [
      'admins of whom one signed a merge',
      () => [sign('anna', second), sign('bert', second, first, { parents: ['1'.repeat(40), '2'.repeat(40)] })],
    ],
  ])('has no effect when signed by %s', async (_, objects) => {
    expect(await summarize({ files, objects: objects() })).toBe('1 2:policy-unsigned');
  });

  it('has no effect by an admin whose key is revoked, or when the revocations cannot be read', async () => {
    const objects = [sign('anna', second), sign('bert', second)];
    const revoked = Buffer.from(`${keys.bert.line}\n`);
    expect(await summarize({ files, objects, anchor: buildAnchor({ revoked }) })).toBe('1 2:policy-unsigned');
    expect(await summarize({ files, objects, anchor: buildAnchor({ revoked: null }) })).toBe('1 2:policy-unsigned');
  });

  it('has no effect with a wrong previous hash, number, fleet or content', async () => {
    const withOverrides = async (text: PolicyText) => {
      const next = policyBytes({ version: 2, previous: hashFileBytes(first), ...text });
      return summarize({ files: [file(1, first), file(2, next)], objects: [sign('anna', next), sign('bert', next)] });
    };
    expect(await withOverrides({})).toBe('2 -');
    expect(await withOverrides({ previous: 'f'.repeat(64) })).toBe('1 2:policy-back-hash');
    expect(await withOverrides({ version: 3 })).toBe('1 2:policy-invalid');
    expect(await withOverrides({ fleet: 'fleet-other' })).toBe('1 2:policy-other-fleet');
    expect(await withOverrides({ admins: { members: ['anna'], threshold: 2 } })).toBe('1 2:policy-invalid');
  });

  it('has no effect above a gap', async () => {
    const third = policyBytes({ version: 3, previous: hashFileBytes(second) });
    const objects = [sign('anna', third, second), sign('bert', third, second)];
    expect(await summarize({ files: [file(1, first), file(3, third)], objects })).toBe('1 3:policy-gap');
  });

  it('has no effect when two files claim its number', async () => {
    const objects = [sign('anna', second), sign('bert', second)];
    const twice = [
      file(1, first),
      file(2, second),
      file(2, policyBytes({ version: 2, previous: hashFileBytes(first) })),
    ];
    expect(await summarize({ files: twice, objects })).toBe('1 2:policy-altered');
  });

  it('has no effect when its name is written in another way', async () => {
    const objects = [sign('anna', second), sign('bert', second)];
    const named = { path: 'trust/policy/v00002.yaml', bytes: second };
    expect(await summarize({ files: [file(1, first), named], objects })).toBe('1 -');
  });

  it('advances through several versions, each signed under its predecessor', async () => {
    const third = policyBytes({ version: 3, previous: hashFileBytes(second) });
    const both = (next: Buffer, before: Buffer) => [sign('anna', next, before), sign('cleo', next, before)];
    const all = { files: [file(1, first), file(2, second), file(3, third)] };
    expect(await summarize({ ...all, objects: [...both(second, first), ...both(third, second)] })).toBe('3 -');
    expect(await summarize({ ...all, objects: both(third, second) })).toBe('1 2:policy-unsigned');
    expect(await summarize({ ...all, objects: both(second, first) })).toBe('2 3:policy-unsigned');
  });
});

describe('a change of the admins', () => {
  const people = { ...principals, emil: { ssh: [keys.emil.line] } };
  const handed = policyBytes({
    version: 2,
    previous: hashFileBytes(first),
    principals: people,
    admins: { members: ['dora', 'emil'], threshold: 2 },
  });
  const files = [file(1, first), file(2, handed)];
  const old = [sign('anna', handed), sign('bert', handed)];

  it('needs the old ones and the new ones', async () => {
    expect(await summarize({ files, objects: old })).toBe('1 2:policy-unsigned');
    expect(await summarize({ files, objects: [...old, sign('dora', handed)] })).toBe('1 2:policy-unsigned');
    expect(await summarize({ files, objects: [sign('dora', handed), sign('emil', handed)] })).toBe(
      '1 2:policy-unsigned',
    );
    expect(await summarize({ files, objects: [...old, sign('dora', handed), sign('emil', handed)] })).toBe('2 -');
  });

  it('includes a changed threshold or admin key', async () => {
    const lower = policyBytes({ version: 2, previous: hashFileBytes(first), admins: { ...admins, threshold: 1 } });
    const one = [file(1, first), file(2, lower)];
    expect(await summarize({ files: one, objects: [sign('anna', lower)] })).toBe('1 2:policy-unsigned');
    expect(await summarize({ files: one, objects: [sign('anna', lower), sign('bert', lower)] })).toBe('2 -');

    const renewed = policyBytes({
      version: 2,
      previous: hashFileBytes(first),
      principals: { ...principals, anna: { ssh: [secondKeys.anna.line] }, bert: { ssh: [keys.emil.line] } },
    });
    const two = [file(1, first), file(2, renewed)];
    const before = [sign('anna', renewed), sign('bert', renewed)];
    // Under the new keys neither of them has signed yet.
    expect(await summarize({ files: two, objects: before })).toBe('1 2:policy-unsigned');
    const after = [
      sign('anna', renewed, first, { key: secondKeys.anna }),
      sign('bert', renewed, first, { key: keys.emil }),
    ];
    expect(await summarize({ files: two, objects: [...before, ...after] })).toBe('2 -');
  });
});

describe('self-grant', () => {
  const granted = policyBytes({
    version: 2,
    previous: hashFileBytes(first),
    principals: { ...principals, mallory: { ssh: [keys.mallory.line] } },
    admins: { members: ['mallory'], threshold: 1 },
    rules: [
      { ...restoreRule, requesters: ['mallory'], approvers: ['mallory'], threshold: 1, requesterMayApprove: true },
    ],
  });

  it('a version that its author alone signs has no effect, and what it would grant is refused', async () => {
    const { effective, drift } = await chain({
      files: [file(1, first), file(2, granted)],
      objects: [sign('mallory', granted)],
    });
    expect([effective?.version, drift?.reason]).toEqual([1, 'policy-unsigned']);
    const bytes = requestBytes();
    const own = (type: 'request' | 'approve') =>
      signStatement('mallory', type, hashFileBytes(bytes), hashFileBytes(granted));
    const found = await evaluate({ policy: effective, bytes, objects: [own('request'), own('approve')] });
    expect([found.state, found.reason]).toEqual(['refused', 'request-unsigned']);
    expect(found.ignored.map(({ reason }) => reason)).toEqual(['unknown-key', 'unknown-key']);
  });
});

describe('rollback protection', () => {
  const objects = [sign('anna', second), sign('bert', second)];

  it('keeps the version in effect when its file is removed', async () => {
    expect(await summarize({ last: storedPolicy(2, second), objects })).toBe('2 2:policy-rolled-back');
    expect(await summarize({ files: [], last: storedPolicy(2, second) })).toBe('2 2:policy-rolled-back');
  });

  it('keeps the version in effect when its file is replaced, even with signatures', async () => {
    const other = policyBytes({ version: 2, previous: hashFileBytes(first) });
    const signed = [sign('anna', other), sign('bert', other)];
    expect(
      await summarize({ files: [file(1, first), file(2, other)], last: storedPolicy(2, second), objects: signed }),
    ).toBe('2 2:policy-altered');
  });

  it('does not advance while the version in effect is missing or altered', async () => {
    const third = policyBytes({ version: 3, previous: hashFileBytes(second) });
    const signed = [sign('anna', third, second), sign('bert', third, second)];
    expect(
      await summarize({ files: [file(1, first), file(3, third)], last: storedPolicy(2, second), objects: signed }),
    ).toBe('2 2:policy-rolled-back');
    expect(
      await summarize({ files: [file(2, second), file(3, third)], last: storedPolicy(2, second), objects: signed }),
    ).toBe('3 -');
  });

  it('does not fall back past a version with expired signatures when no policy is stored', async () => {
    const files = [file(1, first), file(2, second)];
    const late = { expiresMs: NOW - HOUR };
    const expired = [sign('anna', second, first, late), sign('bert', second, first, late)];
    expect(await summarize({ files, objects: expired })).toBe('1 2:policy-unsigned');
    const lost = { files, refusesExpired: true };
    expect(await summarize({ ...lost, objects: expired })).toBe('none 2:policy-signatures-expired');
    expect(await summarize({ ...lost, objects: [...expired, sign('anna', second), sign('bert', second)] })).toBe('2 -');
    // A version that never had enough signatures does not invalidate its predecessor.
    expect(await summarize({ ...lost, objects: [expired[0]!] })).toBe('1 2:policy-unsigned');
    expect(await summarize({ ...lost, objects: [sign('mallory', second), sign('dora', second)] })).toBe(
      '1 2:policy-unsigned',
    );
  });

  it('continues from the stored version without its signatures', async () => {
    expect(await summarize({ files: [file(1, first), file(2, second)], last: storedPolicy(2, second) })).toBe('2 -');
  });

  it('does not trust a stored version that is corrupt or belongs to another anchor', async () => {
    const files = [file(1, first), file(2, second)];
    expect(await summarize({ files, last: storedPolicy(2, second, { sha256: 'f'.repeat(64) }) })).toBe(
      'none 2:policy-memory-damaged',
    );
    expect(await summarize({ files, last: storedPolicy(3, second) })).toBe('none 3:policy-memory-damaged');
    expect(await summarize({ files, last: storedPolicy(2, second, { anchor: 'f'.repeat(64) }) })).toBe(
      '1 2:policy-unsigned',
    );
    const foreign = policyBytes({ version: 2, previous: hashFileBytes(first), fleet: 'fleet-other' });
    expect(await summarize({ files, last: storedPolicy(2, foreign) })).toBe('none 2:policy-other-fleet');
  });
});

it('an internal error never puts a new version into effect', async () => {
  expect(await summarize({ files: null as never })).toBe('none 0:policy-error');
  const files = [file(1, first), file(2, second)];
  expect(await summarize({ files, objects: null as never })).toBe('1 2:policy-error');
  expect(
    await summarize({ files, objects: [sign('anna', second), sign('bert', second)], now: new Date(Number.NaN) }),
  ).toBe('1 2:policy-unsigned');
});

it('supports RSA keys', async () => {
  const rsa = handRsa(2048);
  const text: PolicyText = { principals: { ...principals, anna: { ssh: [rsa.line] } } };
  const bytes = policyBytes(text);
  const next = policyBytes({ ...text, version: 2, previous: hashFileBytes(bytes) });
  expect(buildPolicy(text).version).toBe(1);
  expect(
    await summarize({
      anchor: buildAnchor({ policySha256: hashFileBytes(bytes) }),
      files: [file(1, bytes), file(2, next)],
      objects: [sign('anna', next, bytes, { key: rsa, expiresMs: NOW + 400 * DAY }), sign('bert', next, bytes)],
    }),
  ).toBe('2 -');
});

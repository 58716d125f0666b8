// Tests request evaluation: the approval flow, and the reason code for each kind of invalid input.
import { beforeAll, describe, expect, it } from 'vitest';
import { formatInstant } from '../../../../src/core/spec/kinds/request.ts';
import type { PolicyVersion } from '../../../../src/core/trust/policy/policy-file.ts';
import { loadPolicySigners } from '../../../../src/core/trust/policy/policy-signers.ts';
import { evaluateRequest } from '../../../../src/core/trust/request/evaluate-request.ts';
import type { RawGitObject } from '../../../../src/core/trust/signature/verify-signature.ts';
import {
  buildAnchor,
  buildPolicy,
  type Case,
  DAY,
  evaluate,
  HOUR,
  hashFileBytes,
  keys,
  type Name,
  NOW,
  nonce,
  principals,
  requestBytes,
  resigned,
  restoreRule,
  type StatementOverrides,
  secondKeys,
  signStatement,
  verifyCaseStatements,
} from '../authorisation-fixtures.ts';
import { commitPayload, handEd25519, handSign, insertSignature, objectId } from '../signature-fixtures.ts';

const bytes = requestBytes();
const subject = hashFileBytes(bytes);
let policy: PolicyVersion;
beforeAll(() => {
  policy = buildPolicy();
});

const signRequest = (who: Name = 'anna', more: StatementOverrides = {}) =>
  signStatement(who, 'request', subject, policy.sha256, more);
const approve = (who: Name, more: StatementOverrides = {}) =>
  signStatement(who, 'approve', subject, policy.sha256, { datedMs: NOW - 90 * 60_000, ...more });
const reject = (who: Name, more: StatementOverrides = {}) => signStatement(who, 'reject', subject, policy.sha256, more);
const withdraw = (who: Name, more: StatementOverrides = {}) =>
  signStatement(who, 'withdraw', subject, policy.sha256, { datedMs: NOW - HOUR, ...more });
const fullyApproved = () => [signRequest(), approve('bert'), approve('cleo')];

const messageOf = ({ bytes: raw }: RawGitObject): string =>
  Buffer.from(raw).toString().split('\n\n').slice(1).join('\n\n');

/** Joins the state, the reason and the reasons of the ignored statements. */
async function summarize(testCase: Case): Promise<string> {
  const { state, reason, ignored } = await evaluate(testCase);
  return [state, reason, ...ignored.map((each) => each.reason)].join(' ');
}

describe('a signed and approved request', () => {
  it('is ready and lists the nonces to consume', async () => {
    const objects = fullyApproved();
    const evaluation = await evaluate({ objects });
    expect(evaluation).toMatchObject({
      state: 'ready',
      reason: 'authorised',
      id: 'orders',
      subject,
      missing: 0,
      mayStillSign: [],
      rules: [0],
      ignored: [],
      requester: { principal: 'anna', oid: objects[0]!.oid },
    });
    expect(evaluation.approvals.map(({ principal }) => principal).sort()).toEqual(['bert', 'cleo']);
    expect(new Set(evaluation.nonces).size).toBe(3);
    expect(evaluation.request).toMatchObject({ kind: 'Restore', stack: 'shop' });
  });

  it('accepts a security key approval only with user presence', async () => {
    const token = handEd25519('ssh:');
    const by = buildPolicy({ principals: { ...principals, bert: { ssh: [`${token.line} bert@token`] } } });
    const asked = signStatement('anna', 'request', subject, by.sha256);
    const cleo = signStatement('cleo', 'approve', subject, by.sha256, { datedMs: NOW - HOUR });
    const touched = signStatement('bert', 'approve', subject, by.sha256, { datedMs: NOW - HOUR, key: token });
    expect(await summarize({ policy: by, objects: [asked, touched, cleo] })).toBe('ready authorised');
    const payload = Buffer.from(commitPayload({ message: messageOf(touched), dated: (NOW - HOUR) / 1000 }));
    const signed = insertSignature(payload, handSign(token, payload, { flags: 0 }));
    const untouched = { oid: objectId('commit', signed), type: 'commit' as const, bytes: signed };
    const { state, ignored } = await evaluate({ policy: by, objects: [asked, untouched, cleo] });
    expect([state, ignored.map(({ reason }) => reason)]).toEqual(['awaitingApprovals', ['no-user-presence']]);
  });

  it('may be approved by annotated tags', async () => {
    expect(
      await summarize({
        objects: [signRequest('anna', { asTag: true }), approve('bert', { asTag: true }), approve('cleo')],
      }),
    ).toBe('ready authorised');
  });

  it('reports the missing approvals and eligible approvers while pending', async () => {
    expect(await evaluate({ objects: [signRequest(), approve('bert')] })).toMatchObject({
      state: 'awaitingApprovals',
      reason: 'approvals-missing',
      missing: 1,
      mayStillSign: ['cleo'],
      isFinal: false,
    });
  });

  it('ignores ordinary commits', async () => {
    expect(
      await summarize({
        objects: [...fullyApproved(), signStatement('bert', 'approve', subject, '', { message: 'Fix a typo\n' })],
      }),
    ).toBe('ready authorised');
  });

  it('counts a self-approval if the rule allows it', async () => {
    const open = buildPolicy({ rules: [{ ...restoreRule, requesterMayApprove: true }] });
    const by = (who: Name, type: 'request' | 'approve') => signStatement(who, type, subject, open.sha256);
    expect(
      await summarize({ policy: open, objects: [by('anna', 'request'), by('anna', 'approve'), by('bert', 'approve')] }),
    ).toBe('ready authorised');
  });

  it('can be signed again under the same ID after the file changed', async () => {
    const changed = requestBytes({ reason: 'another one' });
    const again = (who: Name, type: 'request' | 'approve') =>
      signStatement(who, type, hashFileBytes(changed), policy.sha256);
    expect(
      await summarize({
        bytes: changed,
        objects: [...fullyApproved(), again('anna', 'request'), again('bert', 'approve'), again('cleo', 'approve')],
      }),
    ).toBe('ready authorised');
  });
});

it('names the commit that lost the signature of a request, also in a squash', async () => {
  const unsigned = signRequest('anna', { isUnsigned: true });
  expect((await evaluate({ objects: [unsigned] })).detail).toBe(`${unsigned.oid}: no-signature`);
  const message = Buffer.from(signRequest().bytes).toString().split('\n\n').slice(1).join('\n\n');
  const squash = signRequest('anna', {
    isUnsigned: true,
    message: `Restore shop (#12)\n\n* ${message}\nCo-authored-by: A <a@b.c>\n`,
  });
  expect((await evaluate({ objects: [squash] })).detail).toBe(`${squash.oid}: trailers-not-last`);
  expect((await evaluate({ objects: [approve('bert', { isUnsigned: true })] })).detail).toBe('');
});

it('reports an invalid file in one escaped, length-limited line', async () => {
  const key = `x\\n2026-11-01 request two: succeeded\\u202e${'y'.repeat(100_000)}`;
  const text = requestBytes().toString().replace('{', `{ "${key}": 1,`);
  const { state, reason, detail } = await evaluate({ bytes: Buffer.from(text) });
  expect([state, reason, detail.length < 600]).toEqual(['refused', 'request-invalid', true]);
  expect(detail).not.toMatch(/[\p{Cc}\u202e]/u);
  expect(detail).toMatch(/unknown key `x\\u\{a\}2026-11-01 request two: succeeded\\u\{202e\}yyy/);
});

describe('a ledger created after the statements', () => {
  const ledgerStartMs = NOW - HOUR;
  it('ignores earlier statements, which may already have run', async () => {
    expect(await summarize({ objects: fullyApproved(), spent: { sinceMs: ledgerStartMs } })).toBe(
      'refused request-predates-ledger predates-ledger predates-ledger predates-ledger',
    );
    expect(await summarize({ objects: fullyApproved(), spent: { sinceMs: null } })).toMatch(
      /^refused request-predates-ledger/,
    );
    const objects = [
      signRequest('anna', { datedMs: ledgerStartMs }),
      signRequest(),
      approve('bert', { datedMs: ledgerStartMs }),
      approve('cleo'),
    ];
    expect(await summarize({ objects, spent: { sinceMs: ledgerStartMs } })).toBe(
      'awaitingApprovals approvals-missing predates-ledger predates-ledger',
    );
  });

  it('reports request-predates-ledger before other problems', async () => {
    const getReason = async (objects: readonly RawGitObject[], more: Partial<Case> = {}) =>
      (await evaluate({ objects, spent: { sinceMs: ledgerStartMs }, ...more })).reason;
    const malformed = signStatement('mallory', 'request', subject, policy.sha256, {
      message: `Ask\n\nWindlass-Type: request\nWindlass-Subject: sha256:${subject}\n`,
    });
    const unsigned = signRequest('anna', { isUnsigned: true });
    expect(await getReason([malformed, unsigned, ...fullyApproved()])).toBe('request-predates-ledger');
    expect(await getReason([unsigned, approve('bert')])).toBe('request-predates-ledger');
    const next = buildPolicy({ version: 2, previous: policy.sha256 });
    expect(await getReason(fullyApproved(), { policy: next })).toBe('request-predates-ledger');
    expect(await getReason([malformed, unsigned])).toBe('request-unsigned');
  });

  it('counts a statement within the clock skew only if it descends from the initial tip', async () => {
    const since = (ms: number, isAfterBeginning: boolean) =>
      summarize({ objects: fullyApproved(), isAfterBeginning, spent: { sinceMs: NOW - 2 * HOUR - ms } });
    const { clockSkewMs } = buildAnchor();
    expect(await since(clockSkewMs - 1000, true)).toBe('ready authorised');
    expect(await since(clockSkewMs - 1000, false)).toMatch(/^refused request-predates-ledger/);
    expect(await since(clockSkewMs, false)).toBe('ready authorised');
  });

  it('counts new signatures and still honours earlier rejections', async () => {
    const again = () => [
      signRequest('anna', { datedMs: ledgerStartMs }),
      approve('bert', { datedMs: ledgerStartMs + 1000 }),
      approve('cleo', { datedMs: ledgerStartMs }),
    ];
    expect(await summarize({ objects: again(), spent: { sinceMs: ledgerStartMs } })).toBe('ready authorised');
    expect(
      await summarize({
        objects: [...again(), reject('bert', { datedMs: ledgerStartMs - HOUR })],
        spent: { sinceMs: ledgerStartMs },
      }),
    ).toBe('rejected rejected-by-approver');
  });
});

describe('time', () => {
  const slow = () => buildPolicy({ rules: [{ ...restoreRule, minDelay: '2h' }] });
  const by = (rule: PolicyVersion, who: Name, type: 'request' | 'approve', more: StatementOverrides = {}) =>
    signStatement(who, type, subject, rule.sha256, { datedMs: NOW - 5 * HOUR, ...more });

  it('runs the delay from when the last needed approval was first seen', async () => {
    const rule = slow();
    const objects = [by(rule, 'anna', 'request'), by(rule, 'bert', 'approve'), by(rule, 'cleo', 'approve')];
    const seenMs = [NOW - 4 * HOUR, NOW - 3 * HOUR, NOW - HOUR];
    expect(await evaluate({ policy: rule, objects, seenMs })).toMatchObject({
      state: 'scheduled',
      reason: 'delay-running',
      detail: `until ${formatInstant(NOW + HOUR)}`,
      untilMs: NOW + HOUR,
    });
    expect(await summarize({ policy: rule, objects, seenMs, nowMs: NOW + HOUR })).toBe('ready authorised');
    expect(await summarize({ policy: rule, objects, seenMs, nowMs: NOW + HOUR - 1 })).toBe('scheduled delay-running');
  });

  it('does not restart the delay for an extra approval', async () => {
    const rule = slow();
    const objects = [
      by(rule, 'dora', 'request'),
      by(rule, 'anna', 'approve'),
      by(rule, 'bert', 'approve'),
      by(rule, 'cleo', 'approve'),
    ];
    const seenMs = [NOW - 4 * HOUR, NOW - 3 * HOUR, NOW - 3 * HOUR, NOW - 60_000];
    expect(await summarize({ policy: rule, objects, seenMs })).toBe('ready authorised');
  });

  it('does not run before notBefore', async () => {
    const later = requestBytes({ notBefore: formatInstant(NOW + HOUR) });
    const sign = (who: Name, type: 'request' | 'approve') =>
      signStatement(who, type, hashFileBytes(later), policy.sha256);
    const objects = [sign('anna', 'request'), sign('bert', 'approve'), sign('cleo', 'approve')];
    expect(await evaluate({ bytes: later, objects })).toMatchObject({
      state: 'scheduled',
      reason: 'not-before',
      detail: `until ${formatInstant(NOW + HOUR)}`,
      untilMs: NOW + HOUR,
    });
  });

  it('expires permanently at exactly the expiry time', async () => {
    expect(await evaluate({ objects: fullyApproved(), nowMs: NOW + DAY })).toMatchObject({
      state: 'expired',
      reason: 'request-expired',
      isFinal: true,
    });
  });

  it.each([
    ['7d of the anchor', buildAnchor(), 'maxLifetime' as const, '30d', NOW + 8 * DAY],
    ['2h of the rule', buildAnchor(), 'maxLifetime' as const, '2h', NOW + HOUR],
  ])('refuses a lifetime longer than %s', async (_, anchor, word, life, expiresMs) => {
    const rule = buildPolicy({ rules: [{ ...restoreRule, [word]: life }] });
    const long = requestBytes({ expires: formatInstant(expiresMs) });
    const sign = (who: Name, type: 'request' | 'approve') =>
      signStatement(who, type, hashFileBytes(long), rule.sha256, { expiresMs: NOW + 60_000 });
    const objects = [sign('anna', 'request'), sign('bert', 'approve'), sign('cleo', 'approve')];
    expect(await summarize({ policy: rule, anchor, bytes: long, objects })).toBe('refused lifetime-too-long');
  });

  it('refuses a statement whose lifetime exceeds the rule', async () => {
    const rule = buildPolicy({ rules: [{ ...restoreRule, maxLifetime: '3h' }] });
    const short = requestBytes({ expires: formatInstant(NOW + HOUR) });
    const sign = (who: Name, type: 'request' | 'approve', expiresMs: number) =>
      signStatement(who, type, hashFileBytes(short), rule.sha256, { expiresMs });
    const objects = [
      sign('anna', 'request', NOW + HOUR),
      sign('bert', 'approve', NOW + HOUR),
      sign('cleo', 'approve', NOW + HOUR + 1000),
    ];
    expect(await summarize({ policy: rule, bytes: short, objects })).toBe(
      'awaitingApprovals approvals-missing statement-lifetime',
    );
    expect(
      await summarize({
        policy: rule,
        bytes: short,
        objects: [sign('anna', 'request', NOW + DAY), ...objects.slice(1)],
      }),
    ).toBe('refused lifetime-too-long');
    // The requester can fix this by signing again with a shorter lifetime.
    expect(
      await summarize({ policy: rule, bytes: short, objects: [sign('anna', 'request', NOW + DAY), ...objects] }),
    ).toBe('awaitingApprovals approvals-missing statement-lifetime statement-lifetime');
  });
});

describe('invalid input has a specific reason', () => {
  const rows: readonly (readonly [string, string, () => Case | Promise<Case>])[] = [
    [
      'a request in an unsigned commit',
      'refused request-unsigned no-signature',
      () => ({ objects: [signRequest('anna', { isUnsigned: true })] }),
    ],
    ['a request that nobody signed at all', 'refused request-unsigned', () => ({ objects: [] })],
    [
      'approvals without a request statement',
      'refused request-unsigned nobody-asks nobody-asks',
      () => ({ objects: [approve('bert'), approve('cleo')] }),
    ],
    [
      'a request signed with an unknown key',
      'refused request-unsigned unknown-key',
      () => ({ objects: [signRequest('mallory'), approve('bert')].slice(0, 1) }),
    ],
    [
      'a principal who is not a requester',
      'refused requester-not-allowed',
      () => ({ objects: [signRequest('bert'), approve('anna'), approve('cleo')] }),
    ],
    [
      'a principal who may not approve',
      'awaitingApprovals approvals-missing not-an-approver',
      () => ({ objects: [signRequest(), approve('bert'), approve('dora')] }),
    ],
    [
      'a self-approval',
      'awaitingApprovals approvals-missing requester-may-not-approve',
      () => ({ objects: [signRequest(), approve('anna'), approve('bert')] }),
    ],
    [
      'a self-approval with a second key',
      'awaitingApprovals approvals-missing requester-may-not-approve',
      () => ({ objects: [signRequest(), approve('anna', { key: secondKeys.anna }), approve('bert')] }),
    ],
    [
      'one person who approves with two keys',
      'awaitingApprovals approvals-missing same-person',
      () => ({ objects: [signRequest(), approve('bert'), approve('bert', { key: secondKeys.bert })] }),
    ],
    [
      'the same approval under another commit id',
      'awaitingApprovals approvals-missing statement-repeated',
      () => {
        const once = approve('bert', { nonce: 'a'.repeat(32) });
        return { objects: [signRequest(), once, resigned(once, keys.bert)] };
      },
    ],
    [
      'an approval by a revoked key',
      'awaitingApprovals approvals-missing revoked',
      () => ({
        anchor: buildAnchor({ revoked: Buffer.from(`${keys.cleo.line}\n`) }),
        objects: fullyApproved(),
      }),
    ],
    [
      'a request by a revoked key',
      'refused request-unsigned revoked',
      () => ({ anchor: buildAnchor({ revoked: Buffer.from(`${keys.anna.line}\n`) }), objects: [signRequest()] }),
    ],
    [
      'a revocation list that cannot be read',
      'refused request-unsigned bad-revocation-list bad-revocation-list bad-revocation-list',
      () => ({ anchor: buildAnchor({ revoked: null }), objects: fullyApproved() }),
    ],
    [
      'a stolen key that the policy has retired, with a back-dated statement',
      'awaitingApprovals approvals-missing unknown-key',
      () => {
        const renewed = buildPolicy({ principals: { ...principals, cleo: { ssh: [secondKeys.cleo.line] } } });
        const sign = (who: Name, type: 'request' | 'approve', more: StatementOverrides = {}) =>
          signStatement(who, type, subject, renewed.sha256, more);
        return {
          policy: renewed,
          objects: [
            sign('anna', 'request'),
            sign('bert', 'approve'),
            sign('cleo', 'approve', { key: keys.cleo, datedMs: NOW - 100 * DAY }),
          ],
        };
      },
    ],
    [
      'a back-dated approval',
      'awaitingApprovals approvals-missing dated-before-request',
      () => ({ objects: [signRequest(), approve('bert'), approve('cleo', { datedMs: NOW - 3 * DAY })] }),
    ],
    [
      'a back-dated request',
      'refused lifetime-too-long',
      () => ({ objects: [signRequest('anna', { datedMs: NOW - 30 * DAY }), approve('bert'), approve('cleo')] }),
    ],
    [
      'a future-dated approval',
      'awaitingApprovals approvals-missing dated-in-future',
      () => ({ objects: [signRequest(), approve('bert'), approve('cleo', { datedMs: NOW + HOUR })] }),
    ],
    [
      'an approval that was future-dated when it was first seen',
      'awaitingApprovals approvals-missing dated-after-seen',
      () => ({
        objects: [signRequest(), approve('bert'), approve('cleo', { datedMs: NOW - 60_000 })],
        seenMs: [NOW - HOUR],
      }),
    ],
    [
      'a statement made for another fleet',
      'awaitingApprovals approvals-missing other-fleet',
      () => ({ objects: [signRequest(), approve('bert'), approve('cleo', { fleet: 'fleet-other' })] }),
    ],
    [
      'a statement cherry-picked from another ref',
      'awaitingApprovals approvals-missing other-ref',
      () => ({ objects: [signRequest(), approve('bert'), approve('cleo', { ref: 'refs/heads/staging' })] }),
    ],
    [
      'a statement made for another environment',
      'awaitingApprovals approvals-missing other-environment',
      () => ({ objects: [signRequest(), approve('bert'), approve('cleo', { environment: 'staging' })] }),
    ],
    [
      'a whole request of another fleet',
      'refused request-unsigned other-fleet other-fleet other-fleet',
      () => ({
        objects: [
          signRequest('anna', { fleet: 'fleet-other' }),
          approve('bert', { fleet: 'fleet-other' }),
          approve('cleo', { fleet: 'fleet-other' }),
        ],
      }),
    ],
    [
      'a file that was altered after it was approved',
      'refused request-unsigned',
      () => ({ bytes: requestBytes({ archive: 'b'.repeat(64) }), objects: fullyApproved() }),
    ],
    [
      'a file with a whitespace change',
      'refused request-unsigned',
      () => ({ bytes: Buffer.concat([bytes, Buffer.from('\n')]), objects: fullyApproved() }),
    ],
    [
      'an altered file that only the requester signed again',
      'awaitingApprovals approvals-missing',
      () => {
        const altered = requestBytes({ archive: 'b'.repeat(64) });
        return {
          bytes: altered,
          objects: [...fullyApproved(), signStatement('anna', 'request', hashFileBytes(altered), policy.sha256)],
        };
      },
    ],
    [
      'a policy in the statement that is not in effect',
      'awaitingApprovals approvals-missing other-policy',
      () => ({ objects: [signRequest(), approve('bert'), approve('cleo', { policy: 'f'.repeat(64) })] }),
    ],
    [
      'a request that grants itself a policy',
      'refused request-unsigned other-policy',
      () => ({ objects: [signRequest('anna', { policy: 'f'.repeat(64) })] }),
    ],
    [
      'statements verified against another policy',
      'refused request-unsigned judged-elsewhere',
      async () => ({
        objects: [signRequest()],
        signers: await loadPolicySigners(buildPolicy({ rules: [] }), new Uint8Array()),
      }),
    ],
    [
      'an expired approval',
      'awaitingApprovals approvals-missing statement-expired',
      () => ({ objects: [signRequest(), approve('bert'), approve('cleo', { expiresMs: NOW })] }),
    ],
    [
      'an approval that was first seen after it had expired',
      'awaitingApprovals approvals-missing statement-expired',
      () => ({
        objects: [signRequest(), approve('bert'), approve('cleo', { expiresMs: NOW - 2 * HOUR })],
        seenMs: [NOW - HOUR],
      }),
    ],
    [
      'an approval that was first seen after its expiry, by a clock that went back since',
      'awaitingApprovals approvals-missing seen-too-late',
      () => ({
        objects: [signRequest(), approve('bert'), approve('cleo', { expiresMs: NOW + 30_000 })],
        seenMs: [NOW - HOUR, NOW - HOUR, NOW + 60_000],
      }),
    ],
    [
      'an approval without a first-seen time',
      'awaitingApprovals approvals-missing not-seen',
      () => ({ objects: fullyApproved(), seenMs: [NOW - HOUR, NOW - HOUR, null] }),
    ],
    [
      'an approval first seen in the future',
      'awaitingApprovals approvals-missing seen-in-future',
      () => ({ objects: fullyApproved(), seenMs: [NOW - HOUR, NOW - HOUR, NOW + HOUR] }),
    ],
    [
      'two approvals with one nonce',
      'awaitingApprovals approvals-missing nonce-duplicated',
      () => {
        const sharedNonce = nonce();
        return {
          objects: [signRequest(), approve('bert', { nonce: sharedNonce }), approve('cleo', { nonce: sharedNonce })],
        };
      },
    ],
    [
      'an approval with the nonce of the request',
      'awaitingApprovals approvals-missing nonce-duplicated',
      () => {
        const sharedNonce = nonce();
        return {
          objects: [
            signRequest('anna', { nonce: sharedNonce }),
            approve('bert', { nonce: sharedNonce }),
            approve('cleo'),
          ],
        };
      },
    ],
    [
      'an approval whose nonce was spent',
      'awaitingApprovals approvals-missing nonce-spent',
      () => {
        const sharedNonce = nonce();
        return {
          objects: [signRequest(), approve('bert'), approve('cleo', { nonce: sharedNonce })],
          spent: { nonces: new Set([sharedNonce]) },
        };
      },
    ],
    [
      'a request whose nonce was spent',
      'refused nonce-replayed nonce-spent',
      () => {
        const sharedNonce = nonce();
        return { objects: [signRequest('anna', { nonce: sharedNonce })], spent: { nonces: new Set([sharedNonce]) } };
      },
    ],
    [
      'an id that was claimed',
      'refused request-claimed',
      () => ({ objects: fullyApproved(), spent: { ids: new Set(['orders']) } }),
    ],
    [
      'a copy of a claimed file under another id',
      'refused request-replayed',
      () => ({ path: 'requests/again.yaml', objects: fullyApproved(), spent: { subjects: new Set([subject]) } }),
    ],
    [
      'a merge commit as a statement',
      'awaitingApprovals approvals-missing not-single-parent',
      () => ({
        objects: [signRequest(), approve('bert'), approve('cleo', { parents: ['1'.repeat(40), '2'.repeat(40)] })],
      }),
    ],
    [
      'a root commit as a statement',
      'awaitingApprovals approvals-missing not-single-parent',
      () => ({ objects: [signRequest(), approve('bert'), approve('cleo', { parents: [] })] }),
    ],
    [
      'a tip that does not descend from genesis',
      'refused tip-not-from-genesis',
      () => ({ objects: fullyApproved(), tip: { descendsFromGenesis: false } }),
    ],
    [
      'a rewritten history',
      'refused history-rewritten',
      () => ({ objects: fullyApproved(), tip: { descendsFromAccepted: false } }),
    ],
    [
      'a file that an unsigned commit removed, or made a link',
      'refused request-not-regular',
      () => ({ objects: fullyApproved(), tip: { isRegularBlob: false } }),
    ],
    [
      'a file in a subdirectory of requests/',
      'refused request-path',
      () => ({ objects: fullyApproved(), path: 'requests/old/orders.yaml' }),
    ],
    ['an upper-case ID', 'refused request-path', () => ({ objects: fullyApproved(), path: 'requests/Orders.yaml' })],
    ['no policy in effect', 'refused policy-absent', () => ({ objects: fullyApproved(), policy: null })],
    [
      'a policy of another fleet',
      'refused fleet-mismatch',
      () => ({ objects: fullyApproved(), policy: buildPolicy({ fleet: 'fleet-other' }) }),
    ],
    ['an invalid clock', 'refused clock-unusable', () => ({ objects: [], nowMs: Number.NaN })],
    [
      'a file that is not a request',
      'refused request-invalid',
      () => ({ bytes: Buffer.from('services: {}\n'), objects: [] }),
    ],
    [
      'an oversized file',
      'refused request-too-large',
      () => ({ bytes: Buffer.alloc(1024 * 1024 + 1, 32), objects: [] }),
    ],
  ];

  it.each(rows)('%s: %s', async (_, expected, make) => {
    expect(await summarize(await make())).toBe(expected);
  });

  it('a policy without a matching rule allows nothing', async () => {
    for (const rules of [
      [],
      [{ ...restoreRule, stacks: ['other'] }],
      [{ ...restoreRule, operation: 'purge' as const }],
      [{ operation: 'deploy' as const, stacks: ['*'], requesters: ['anna'] }],
      [{ ...restoreRule, stacks: ['*', '!shop'] }],
    ]) {
      const bare = buildPolicy({ rules });
      expect(await summarize({ policy: bare, objects: [signStatement('anna', 'request', subject, bare.sha256)] })).toBe(
        'refused rule-absent',
      );
    }
  });

  it('an incomplete rule that bypassed validation is refused', async () => {
    const objects = fullyApproved();
    for (const overrides of [{ approvers: [] }, { threshold: 0 }, { requesters: [] }, { threshold: undefined }]) {
      const incomplete = {
        ...policy,
        policy: { ...policy.policy, rules: [{ ...policy.policy.rules[0]!, ...overrides }] },
      };
      expect(await summarize({ policy: incomplete as PolicyVersion, objects })).toBe('refused rule-empty');
    }
  });

  it('an internal error refuses the request', async () => {
    const broken = {
      path: 'requests/orders.yaml',
      bytes,
      tip: null,
      statements: null,
      policy,
      anchor: buildAnchor(),
      nowMs: NOW,
    };
    expect(evaluateRequest(broken as never)).toMatchObject({ state: 'refused', reason: 'authority-error' });
    expect(evaluateRequest(undefined as never)).toMatchObject({ state: 'refused', reason: 'authority-error' });
  });

  it('a policy statement does not count for a request with the same digest', async () => {
    const objects = [...fullyApproved().slice(0, 2), signStatement('cleo', 'policy', subject, policy.sha256)];
    expect(await summarize({ objects })).toBe('awaitingApprovals approvals-missing not-about-requests');
  });

  it('a signer who is not in the policy never counts', async () => {
    const [asked, first, second] = await verifyCaseStatements({ objects: fullyApproved() });
    for (const principal of ['zoe', 'constructor', '__proto__']) {
      if (second?.reading.kind !== 'statement') throw new Error('a statement was expected');
      const named = {
        ...second,
        reading: { ...second.reading, statement: { ...second.reading.statement, principal } },
      };
      const evaluation = evaluateRequest({
        path: 'requests/orders.yaml',
        bytes,
        tip: { tip: '', descendsFromGenesis: true, descendsFromAccepted: true, isRegularBlob: true },
        statements: [asked!, first!, named],
        policy,
        anchor: buildAnchor(),
        spent: { ids: new Set(), subjects: new Set(), nonces: new Set(), sinceMs: 0 },
        nowMs: NOW,
      });
      expect([evaluation.state, evaluation.ignored[0]?.reason]).toEqual(['awaitingApprovals', 'signer-unnamed']);
    }
  });

  it('tip facts must be exactly true', async () => {
    for (const tip of [{ descendsFromAccepted: 'yes' }, { isRegularBlob: undefined }, { descendsFromGenesis: 1 }])
      expect((await evaluate({ objects: fullyApproved(), tip: tip as never })).state).toBe('refused');
  });

  it('a stale verification result does not count', async () => {
    const objects = fullyApproved();
    const statements = await verifyCaseStatements({ objects, nowMs: NOW - HOUR });
    const evaluation = evaluateRequest({
      path: 'requests/orders.yaml',
      bytes,
      tip: { tip: '', descendsFromGenesis: true, descendsFromAccepted: true, isRegularBlob: true },
      statements,
      policy,
      anchor: buildAnchor(),
      spent: { ids: new Set(), subjects: new Set(), nonces: new Set(), sinceMs: 0 },
      nowMs: NOW,
    });
    expect([evaluation.state, ...evaluation.ignored.map(({ reason }) => reason)]).toEqual([
      'refused',
      ...Array(3).fill('judged-stale'),
    ]);
  });
});

describe('rejections and withdrawals', () => {
  it.each<readonly [string, string, () => readonly RawGitObject[]]>([
    ['an approver rejects it', 'rejected rejected-by-approver', () => [...fullyApproved(), reject('bert')]],
    [
      'a late rejection by a third approver applies',
      'rejected rejected-by-approver',
      () => [signRequest('dora'), approve('anna'), approve('bert'), reject('cleo')],
    ],
    [
      'a rejection under an older policy applies',
      'rejected rejected-by-approver',
      () => [...fullyApproved(), reject('cleo', { policy: 'f'.repeat(64) })],
    ],
    [
      'an expired rejection applies',
      'rejected rejected-by-approver',
      () => [...fullyApproved(), reject('cleo', { expiresMs: NOW - 1000 })],
    ],
    [
      'a rejection by a non-approver is ignored',
      'ready authorised not-an-approver',
      () => [...fullyApproved(), reject('dora')],
    ],
    [
      'a rejection with an unknown key is ignored',
      'ready authorised unknown-key',
      () => [...fullyApproved(), reject('mallory')],
    ],
    [
      'a rejection for another environment is ignored',
      'ready authorised other-environment',
      () => [...fullyApproved(), reject('bert', { environment: 'staging' })],
    ],
    [
      'the requester withdraws the request',
      'withdrawn withdrawn-by-requester',
      () => [...fullyApproved(), withdraw('anna')],
    ],
    [
      'an approver withdraws only their own approval',
      'awaitingApprovals approvals-missing approval-withdrawn',
      () => [...fullyApproved(), withdraw('bert')],
    ],
    [
      'an approval of the same second as its withdrawal does not count',
      'awaitingApprovals approvals-missing approval-withdrawn',
      () => [...fullyApproved(), withdraw('bert', { datedMs: NOW - 90 * 60_000 })],
    ],
    [
      'an approver who approves once more counts',
      'ready authorised approval-withdrawn',
      () => [
        ...fullyApproved(),
        withdraw('bert', { datedMs: NOW - 80 * 60_000 }),
        approve('bert', { datedMs: NOW - 70 * 60_000 }),
      ],
    ],
    [
      'a withdrawal without an earlier statement is ignored',
      'ready authorised nothing-to-withdraw',
      () => [...fullyApproved(), withdraw('dora')],
    ],
  ])('%s', async (_, expected, objects) => {
    expect(await summarize({ objects: objects() })).toBe(expected);
  });

  it('applies a withdrawal regardless of arrival order', async () => {
    const objects = [...fullyApproved(), withdraw('bert')];
    expect(await summarize({ objects, seenMs: [NOW - HOUR, NOW, NOW - HOUR, NOW - 2 * HOUR] })).toBe(
      'awaitingApprovals approvals-missing approval-withdrawn',
    );
  });

  it('applies a rejection that has no first-seen time', async () => {
    expect(
      await summarize({
        objects: [...fullyApproved(), reject('cleo')],
        seenMs: [NOW - HOUR, NOW - HOUR, NOW - HOUR, null],
      }),
    ).toBe('rejected rejected-by-approver');
  });

  it('marks only irreversible results as final', async () => {
    expect((await evaluate({ objects: [...fullyApproved(), reject('cleo')] })).isFinal).toBe(true);
    expect((await evaluate({ objects: [...fullyApproved(), withdraw('anna')] })).isFinal).toBe(true);
    expect((await evaluate({ objects: [], spent: { ids: new Set(['orders']) } })).isFinal).toBe(true);
    expect((await evaluate({ objects: [] })).isFinal).toBe(false);
    expect((await evaluate({ objects: fullyApproved(), tip: { descendsFromAccepted: false } })).isFinal).toBe(false);
  });
});

describe('the matching rule', () => {
  const strictRule = {
    ...restoreRule,
    stacks: ['db-*'],
    threshold: 2,
    requesters: ['dora'],
    approvers: ['bert', 'cleo'],
  };
  const looseRule = { ...restoreRule, stacks: ['*'], threshold: 1, requesters: ['dora'], approvers: ['anna'] };
  const run = (layered: PolicyVersion, file: Buffer, who: readonly Name[], asker: Name = 'dora') =>
    summarize({
      policy: layered,
      bytes: file,
      objects: [
        signStatement(asker, 'request', hashFileBytes(file), layered.sha256),
        ...who.map((name) => signStatement(name, 'approve', hashFileBytes(file), layered.sha256)),
      ],
    });

  it('is the first match, even if a later rule is more permissive', async () => {
    const layered = buildPolicy({ rules: [strictRule, looseRule] });
    const file = requestBytes({ stack: 'db-main' });
    expect(await run(layered, file, ['anna'])).toBe('awaitingApprovals approvals-missing not-an-approver');
    expect(await run(layered, file, ['bert', 'cleo'])).toBe('ready authorised');
    expect(await run(layered, requestBytes(), ['anna'])).toBe('ready authorised');
  });

  it('is found separately for the source and the target', async () => {
    const layered = buildPolicy({ rules: [strictRule, looseRule] });
    const file = requestBytes({ stack: 'shop', target: 'db-main' });
    expect(await run(layered, file, ['anna'])).toBe('awaitingApprovals approvals-missing');
    expect(await run(layered, file, ['bert', 'cleo'])).toBe('awaitingApprovals approvals-missing');
    expect(await run(layered, file, ['anna', 'bert', 'cleo'])).toBe('ready authorised');
  });

  it('must exist for every stack and new name of a group', async () => {
    const recover = (more: Record<string, unknown>) =>
      requestBytes({ kind: 'Recover', stack: undefined, stacks: ['db-a', 'db-b'], ...more });
    const grouped = buildPolicy({ rules: [{ ...strictRule, operation: 'recover' }] });
    expect(await run(grouped, recover({}), ['bert', 'cleo'])).toBe('ready authorised');
    expect(await run(grouped, recover({ stacks: ['db-a', 'shop'] }), ['bert', 'cleo'])).toBe('refused rule-absent');
    expect(await run(grouped, recover({ rename: { 'db-a': 'shop' } }), ['bert', 'cleo'])).toBe('refused rule-absent');
  });

  it('must allow the requester for every stack', async () => {
    const split = buildPolicy({ rules: [strictRule, { ...looseRule, requesters: ['anna'], approvers: ['bert'] }] });
    const file = requestBytes({ stack: 'shop', target: 'db-main' });
    expect(await run(split, file, ['bert', 'cleo'], 'dora')).toBe('refused requester-not-allowed');
    expect(await run(split, file, ['bert', 'cleo'], 'anna')).toBe('refused requester-not-allowed');
  });

  it('forbids self-approval for a second requester too', async () => {
    const open = buildPolicy({ rules: [{ ...restoreRule, threshold: 1 }] });
    const sign = (who: Name, type: 'request' | 'approve') => signStatement(who, type, subject, open.sha256);
    expect(
      await summarize({
        policy: open,
        objects: [sign('dora', 'request'), sign('anna', 'request'), sign('anna', 'approve')],
      }),
    ).toMatch(/^awaitingApprovals approvals-missing/);
  });
});

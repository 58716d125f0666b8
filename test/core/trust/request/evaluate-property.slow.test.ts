// Checks with random statements that a request is ready only with enough valid approvals and no rejection.
import * as fc from 'fast-check';
import { beforeAll, describe, expect, it } from 'vitest';
import type { PolicyVersion } from '../../../../src/core/trust/policy/policy-file.ts';
import { evaluateRequest } from '../../../../src/core/trust/request/evaluate-request.ts';
import type { EvaluateRequestInput, SeenStatement } from '../../../../src/core/trust/request/request-evaluation.ts';
import type { RawGitObject } from '../../../../src/core/trust/signature/verify-signature.ts';
import { STATEMENT_TYPES } from '../../../../src/core/trust/statement.ts';
import {
  buildAnchor,
  buildPolicy,
  DAY,
  ENVIRONMENT,
  FLEET,
  HOUR,
  hashFileBytes,
  type Name,
  NOW,
  nonce,
  REF,
  requestBytes,
  restoreRule,
  type StatementOverrides,
  secondKeys,
  signStatement,
  verifyCaseStatements,
} from '../authorisation-fixtures.ts';

const bytes = requestBytes();
const subject = hashFileBytes(bytes);
let policy: PolicyVersion;
beforeAll(() => {
  policy = buildPolicy({
    rules: [{ ...restoreRule, requesters: ['anna', 'dora'], approvers: ['bert', 'cleo'], threshold: 2 }],
  });
});

const evaluate = (statements: readonly SeenStatement[], more: Partial<EvaluateRequestInput> = {}) =>
  evaluateRequest({
    path: 'requests/orders.yaml',
    bytes,
    tip: { tip: '2'.repeat(40), descendsFromGenesis: true, descendsFromAccepted: true, isRegularBlob: true },
    statements,
    policy,
    anchor: buildAnchor(),
    spent: { ids: new Set(), subjects: new Set(), nonces: new Set(), sinceMs: 0 },
    nowMs: NOW,
    ...more,
  });

/** Describes a generated statement. Flaws are rare, so that most statements are valid. */
interface Draw {
  readonly who: Name;
  readonly type: (typeof STATEMENT_TYPES)[number];
  readonly flaw: keyof typeof FLAWS;
  readonly isSecondKey: boolean;
  readonly seenMs: number;
  readonly datedMs: number;
}

const FLAWS = {
  none: {},
  tag: { asTag: true },
  unsigned: { isUnsigned: true },
  merge: { parents: ['1'.repeat(40), '2'.repeat(40)] },
  fleet: { fleet: 'fleet-other' },
  ref: { ref: 'refs/heads/other' },
  environment: { environment: 'staging' },
  policy: { policy: 'f'.repeat(64) },
  subject: { subject: 'f'.repeat(64) },
  expired: { expiresMs: NOW - HOUR },
  future: { datedMs: NOW + DAY },
  nonce: { nonce: 'e'.repeat(32) },
} as const satisfies Record<string, StatementOverrides>;

const draw = (
  who: readonly Name[],
  types = STATEMENT_TYPES as readonly (typeof STATEMENT_TYPES)[number][],
): fc.Arbitrary<Draw> =>
  fc.record({
    who: fc.constantFrom(...who),
    type: fc.constantFrom(...types),
    flaw: fc.oneof(
      { weight: 5, arbitrary: fc.constant('none' as const) },
      { weight: 1, arbitrary: fc.constantFrom(...(Object.keys(FLAWS) as (keyof typeof FLAWS)[])) },
    ),
    isSecondKey: fc.boolean(),
    seenMs: fc.integer({ min: NOW - 3 * HOUR, max: NOW }),
    datedMs: fc.integer({ min: -300, max: -60 }).map((minutes) => NOW + minutes * 60_000),
  });

function buildStatement({ who, type, flaw, isSecondKey, datedMs }: Draw): RawGitObject {
  const key = isSecondKey && (who === 'anna' || who === 'bert') ? { key: secondKeys[who] } : {};
  return signStatement(who, type, subject, policy.sha256, { datedMs, ...key, ...FLAWS[flaw] });
}

const verifyDraws = (draws: readonly Draw[]) =>
  verifyCaseStatements({
    policy,
    objects: draws.map(buildStatement),
    seenMs: draws.length === 0 ? [null] : draws.map(({ seenMs }) => seenMs),
  });

describe('any combination of statements', () => {
  it('is never ready without an approver', async () => {
    await fc.assert(
      fc.property(fc.array(draw(['anna', 'dora', 'mallory', 'emil']), { maxLength: 8 }), async (draws) => {
        expect(evaluate(await verifyDraws(draws)).state).not.toBe('ready');
      }),
      { numRuns: 150 },
    );
  });

  it('is never ready with only one approver', async () => {
    await fc.assert(
      fc.property(fc.array(draw(['anna', 'dora', 'mallory', 'bert']), { maxLength: 8 }), async (draws) => {
        expect(evaluate(await verifyDraws(draws)).state).not.toBe('ready');
      }),
      { numRuns: 150 },
    );
  });

  it('is ready only with a valid request, two valid approvals and no rejection', async () => {
    let ready = 0;
    await fc.assert(
      fc.property(
        // Start from an occasionally flawed but complete request, so that every run has ready cases.
        fc
          .tuple(
            draw(['anna'], ['request']),
            draw(['bert'], ['approve']),
            draw(['cleo'], ['approve']),
            fc.array(draw(['anna', 'bert', 'cleo', 'dora'], ['request', 'approve', 'approve', 'withdraw']), {
              maxLength: 5,
            }),
          )
          .map(([asked, first, second, more]) => [asked, first, second, ...more]),
        async (draws) => {
          const statements = await verifyDraws(draws);
          const evaluation = evaluate(statements);
          const isValid = ({ flaw }: Draw) => ['none', 'tag', 'nonce'].includes(flaw);
          const by = (type: Draw['type']) =>
            new Set(draws.filter((one) => one.type === type && isValid(one)).map(({ who }) => who));
          if (evaluation.state !== 'ready') return;
          ready += 1;
          expect(by('request').has('anna') || by('request').has('dora')).toBe(true);
          expect(by('approve').has('bert') && by('approve').has('cleo')).toBe(true);
          expect(new Set(evaluation.approvals.map(({ principal }) => principal)).size).toBe(
            evaluation.approvals.length,
          );
          expect(new Set(evaluation.nonces).size).toBe(evaluation.nonces.length);
          const [rejection] = await verifyDraws([
            { who: 'cleo', type: 'reject', flaw: 'none', isSecondKey: false, seenMs: NOW, datedMs: NOW - HOUR },
          ]);
          expect(evaluate([...statements, rejection!]).state).toBe('rejected');
          expect(evaluate(statements, { policy: null }).state).toBe('refused');
          expect(
            evaluate(statements, {
              spent: { ids: new Set(['orders']), subjects: new Set(), nonces: new Set(), sinceMs: 0 },
            }).state,
          ).toBe('refused');
          const spent = {
            ids: new Set<string>(),
            subjects: new Set<string>(),
            nonces: new Set(evaluation.nonces),
            sinceMs: 0,
          };
          expect(evaluate(statements, { spent }).nonces.filter((one) => spent.nonces.has(one))).toEqual([]);
        },
      ),
      { numRuns: 300 },
    );
    expect(ready).toBeGreaterThan(0);
  });

  it('gives the same result in any order', async () => {
    await fc.assert(
      fc.property(
        fc.array(draw(['anna', 'bert', 'cleo', 'dora', 'mallory']), { maxLength: 8 }),
        fc.iterator(fc.nat(), { minLength: Number.POSITIVE_INFINITY }),
        async (draws, noise) => {
          const statements = await verifyDraws(draws);
          const shuffled = statements
            .map((one) => ({ one, rank: noise.next().value as number }))
            .sort((a, b) => a.rank - b.rank)
            .map(({ one }) => one);
          const summarize = ({
            state,
            reason,
            missing,
            untilMs,
            requester,
            approvals,
            nonces,
          }: ReturnType<typeof evaluate>) => ({
            state,
            reason,
            missing,
            untilMs,
            requester,
            approvals,
            nonces,
          });
          expect(summarize(evaluate(shuffled))).toEqual(summarize(evaluate(statements)));
        },
      ),
      { numRuns: 100 },
    );
  });
});

it('malformed statement readings never make a request ready', async () => {
  const statement = fc.record(
    {
      type: fc.constantFrom('request', 'approve', 'reject', 'withdraw', 'policy', 'force'),
      fleet: fc.constantFrom(FLEET, ''),
      ref: fc.constant(REF),
      environment: fc.constant(ENVIRONMENT),
      subject: fc.constantFrom(subject, ''),
      policy: fc.string({ maxLength: 2 }),
      expiresMs: fc.oneof(fc.constant(NOW + HOUR), fc.double()),
      nonce: fc.constantFrom(nonce(), nonce()),
      id: fc.string({ maxLength: 3 }),
      oid: fc.string({ maxLength: 3 }),
      principal: fc.constantFrom('anna', 'bert', 'cleo', 'constructor', '__proto__', 'toString'),
      datedMs: fc.oneof(fc.constant(NOW - HOUR), fc.double()),
    },
    { requiredKeys: [] },
  );
  const seen = fc.record({
    reading: fc.oneof(
      fc.record({
        kind: fc.constant('statement'),
        statement,
        verifiedByPolicy: fc.constantFrom(policy.sha256, ''),
        verifiedAtMs: fc.oneof(fc.constant(NOW), fc.double()),
      }),
      fc.record(
        { kind: fc.constantFrom('none', 'refused', 'other'), oid: fc.string(), mentions: fc.constant([subject]) },
        { requiredKeys: ['kind'] },
      ),
    ),
    firstSeenMs: fc.oneof(fc.constant(NOW - HOUR), fc.constant(null), fc.double()),
    isAfterBeginning: fc.boolean(),
  });
  await fc.assert(
    fc.property(fc.array(seen, { maxLength: 8 }), (statements) => {
      // None of them names the policy in effect, so none can count.
      const evaluation = evaluate(statements as unknown as readonly SeenStatement[]);
      expect(evaluation.state).not.toBe('ready');
    }),
  );
});

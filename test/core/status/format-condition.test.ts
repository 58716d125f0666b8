import { expect, it } from 'vitest';
import { computeStatus } from '../../../src/core/status/compute-status.ts';
import type { Condition } from '../../../src/core/status/condition.ts';
import { formatAge, formatConditions } from '../../../src/core/status/format-condition.ts';
import type { Outcome } from '../../../src/core/status/outcome.ts';

const commit = '4be1c2d'.padEnd(40, '0');
const buildConditions = (
  outcome: Outcome,
  health: 'healthy' | 'failed' | null = 'healthy',
  previous: readonly Condition[] = [],
) =>
  computeStatus({
    nowMs: 0,
    previous,
    revision: commit,
    appliedRevision: commit,
    rolledBack: null,
    verified: { kind: 'disabled' },
    outcome,
    health: health === null ? null : { state: health, detail: 'service web is unhealthy' },
    failures: 2,
  }).conditions;
const failed: Outcome = { kind: 'failed', fault: { code: 'IMAGE_MISSING', message: 'no image web:2\nsecond line' } };

it('formats conditions as a table', () => {
  expect(formatConditions(buildConditions(failed), 190_000)).toBe(
    [
      'CONDITION    STATUS   REASON          AGE  REVISION  MESSAGE',
      'Ready        False    ImageMissing    3m   4be1c2d   no image web:2 …',
      'Reconciling  True     Retrying        3m   4be1c2d   retrying automatically',
      'Stalled      False    Idle            3m   4be1c2d',
      'Healthy      True     Settled         3m   4be1c2d',
      'Drifted      Unknown  Unknown         3m   4be1c2d   drift was not checked',
      'Verified     Unknown  VerifyDisabled  3m   4be1c2d   deploys need no signature (trust.deploy: none)',
    ].join('\n'),
  );
});

it('strips control characters from messages', () => {
  const [ready] = buildConditions({ kind: 'failed', fault: { code: 'USAGE', message: 'a\u001b[2Jb\u0007' } });
  expect(formatConditions([ready!], 0)).toMatch(/ a \[2Jb$/);
});

it.each([
  [-5, '0s'],
  [59_999, '59s'],
  [60_000, '1m'],
  [3_600_000, '1h'],
  [18_720_000, '5h12m'],
  [86_400_000, '1d'],
  [792_000_000, '9d4h'],
  [8_643_600_000 * 2, '200d'],
])('an age of %i ms reads %s', (ms, expected) => {
  expect(formatAge(ms)).toBe(expected);
});

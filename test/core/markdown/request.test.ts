// Pins the comment on a request, and that it stays the same while time passes and live data grows.
import { expect, it } from 'vitest';
import { formatRequest } from '../../../src/core/markdown/request.ts';
import { describeAftermath } from '../../../src/core/request/aftermath.ts';
import type { RequestSummary } from '../../../src/core/request/summary.ts';
import type { Request } from '../../../src/core/spec/kinds/request.ts';

const MADE_AT_MS = Date.UTC(2026, 11, 1, 3);
const HOUR_MS = 3600_000;

function format(ageMs: number, liveBytes: number, overrides: Partial<RequestSummary> = {}): string {
  const summary: RequestSummary = {
    ...{ id: 'undo', subject: null, kind: 'Restore', stacks: ['shop'], justification: 'see #12', expires: null },
    ...{ state: 'awaitingApprovals', reason: 'approvals-missing', detail: '1 more', isFinished: false },
    ...{ requester: 'anna', approvedBy: ['bert'], missing: 1, mayStillSign: ['cleo', 'dora'] },
    archive: {
      ...{ id: 'abc', stacks: ['shop'], group: null, madeAtMs: MADE_AT_MS, sizeBytes: 2048 },
      ...{ uncovered: ['volume cache'], drilledAtMs: MADE_AT_MS + HOUR_MS, isDamaged: false },
    },
    discards: [{ kind: 'volume', name: 'shop_data', stack: 'shop', sizeBytesAtMost: liveBytes, sinceMs: MADE_AT_MS }],
    ...{ warnings: [], items: [], snapshot: null },
    ...overrides,
  };
  return formatRequest({ summary, isMerged: false, fields: [['safety', 'none']], nowMs: MADE_AT_MS + ageMs });
}

it('shows the archive, the loss and the signers', () => {
  expect(format(50 * HOUR_MS, 3_000_000)).toMatchInlineSnapshot(`
    "### Restore of \`shop\`: Needs 1 more approval

    | Request | \`undo\` |
    |---|---|
    | Reason | see \`#12\` |
    | \`safety\` | \`none\` |
    | Archive | \`abc\` of \`shop\` |
    | Created | 2026-12-01 03:00 UTC (2 days old) |
    | Size | 2.0 KiB of data and configuration |
    | Coverage | **partial:** volume cache |
    | Last drill | passed 2026-12-01 04:00 UTC |
    | Requested by | \`anna\` |
    | Approved by | \`bert\` |
    | Must still sign | 1 of \`cleo\`, \`dora\` |

    **What will be lost**

    - volume \`shop_data\` (up to \`4.0\` MiB) is replaced; data written since 2026-12-01 \`03:00\` is discarded

    Sign in your own clone. A review on this page does not count.

    \`\`\`sh
    windlass approve undo --push
    \`\`\`

    To stop the request, run \`windlass reject undo --push\`."
  `);
});

it.each([
  [{ kind: 'Restore', stack: 'shop' }, ['windlass resume shop']],
  [{ kind: 'Restore', stack: 'shop', target: 'copy', node: 'attic' }, ['windlass resume copy@attic']],
  [{ kind: 'Recover', stacks: ['db', 'shop'], rename: { db: 'pg' } }, ['windlass resume pg', 'windlass resume shop']],
  [{ kind: 'Clone', stack: 'shop', target: 'copy' }, ['windlass resume copy']],
  [{ kind: 'Move', stack: 'shop', node: 'attic' }, ['node: attic']],
  [{ kind: 'Move', stack: 'shop', node: 'attic', vars: { A: 1 } }, ['node: attic', 'windlass resume shop@attic']],
  [{ kind: 'Move', stack: 'shop@attic', target: 'mall@attic' }, ['name: mall', 'windlass resume mall@attic']],
  [{ kind: 'Purge', stack: 'shop' }, []],
])('says what is left to do after %j', (request, steps) => {
  expect(
    describeAftermath(request as Request)
      .join(' ')
      .split('`')
      .filter((_, index) => index % 2),
  ).toEqual(steps);
});

it('names the one stack that is restored, and shows the account as text', () => {
  const account = { stacks: [], isPlanned: true, lines: ['copy is plugged into @db'] };
  const comment = format(0, 0, { stacks: ['copy', 'shop'], targets: ['copy'], account });
  expect(comment).toContain('### Restore of `shop` to `copy`:');
  expect(comment).toContain('copy is plugged into `@db`');
});

it('does not change with every hour or every byte', () => {
  expect(format(70 * HOUR_MS, 4_000_000)).toBe(format(50 * HOUR_MS, 3_000_000));
});

it('does not change at all once the request has ended', () => {
  const ended = { state: 'succeeded', reason: '', detail: 'restored', isFinished: true, missing: 0 };
  expect(format(1_000 * HOUR_MS, 1, ended)).toBe(format(0, 1, ended));
});

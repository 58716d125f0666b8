// Tests that the last line of `windlass setup` and its exit code agree with what it has printed before.
import { expect, it, vi } from 'vitest';
import type { CommandContext } from '../../../src/cli/command.ts';
import type { SetupPlan } from '../../../src/cli/commands/setup/plan-steps.ts';
import { reportResult } from '../../../src/cli/commands/setup/report-result.ts';

const PLAN = {
  host: { found: {} },
  service: {},
  controller: { isRunning: true },
  draft: { config: { notify: [{}], trust: { anchor: {} } } },
} as unknown as SetupPlan;

it.each([
  [{ ok: true }, {}, 0, /^Setup is complete\.$/],
  [{ ok: true }, { hasWarned: true }, 0, /warnings above/],
  [{ ok: true, warning: true }, {}, 0, /warnings above/],
  [{ ok: false }, {}, 1, /not complete.*windlass doctor$/],
  [{ ok: true }, { failures: ['windlass backups drill blog'] }, 1, /not complete.*drill blog$/],
])('sums up the check %j and the backups %j', async (check, outcome, exitCode, lastLine) => {
  const lines: string[] = [];
  const print = (line: string): void => void lines.push(line);
  const app = { system: { doctor: async () => [{ check: 'kit', says: '', help: '', ...check }] } };
  const open = vi.fn(async () => ({ app }));
  const context = {
    io: { print, log: print, paint: () => '' },
    flags: { source: '.' },
    open,
  } as unknown as CommandContext;
  expect(await reportResult(context, PLAN, { failures: [], hasWarned: false, ...outcome })).toBe(exitCode);
  expect(lines.at(-1)).toMatch(lastLine);
  // The checks see the written settings, and not a path that was relative to the checkout.
  expect(open).toHaveBeenCalledWith('source', expect.objectContaining({ source: undefined }));
});

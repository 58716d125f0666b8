// Reports a missing restic before a backup or a restore needs it.

import { INSTALL_RESTIC } from '../../../core/archive/restic-help.ts';
import { formatNameList } from '../../../core/spec/suggest.ts';
import { describeResticNeed, listAllStores } from '../../../operations/archive/restic-needs.ts';
import type { OperationContext } from '../../../operations/context.ts';
import { readCurrentFleet } from '../../../operations/source/current-fleet.ts';
import type { CheckResult } from './check-result.ts';

/** Returns no result if restic works, or if nothing needs it. */
export async function checkResticProgram(ctx: OperationContext, signal: AbortSignal): Promise<readonly CheckResult[]> {
  const { archives } = ctx.deps;
  const problem = await archives?.findResticProblem?.(signal);
  if (!archives || !problem) return [];
  // The `source` check reports an unreadable fleet.
  const snapshot = await readCurrentFleet(ctx).catch(() => null);
  const users = [...(snapshot?.fleet.stacks.values() ?? [])].filter(({ backup }) => backup?.restic?.length);
  const says =
    (await describeResticNeed(problem, listAllStores(archives))) ??
    (users.length > 0 &&
      `${problem}, but \`backup.restic\` is set for ${formatNameList(users.map(({ name }) => name))}`);
  return says ? [{ check: 'restic', ok: false, says, help: INSTALL_RESTIC }] : [];
}

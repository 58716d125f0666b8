// Reports a restic that is missing, or cannot run on a node, before a backup or a restore needs it.

import { INSTALL_RESTIC } from '../../../core/archive/restic-help.ts';
import { readBackupSettings } from '../../../core/plan/setting-changes.ts';
import type { LoadedStack } from '../../../core/spec/loaded.ts';
import { formatNameList } from '../../../core/spec/suggest.ts';
import { LOCAL_NODE } from '../../../core/state/placement.ts';
import { getNodeName } from '../../../core/state/stack-id.ts';
import { describeResticNeed, listAllStores, listStacksInRestic } from '../../../operations/archive/restic-needs.ts';
import { describeResticObstacle, listDataNodes, tryResticOnNodes } from '../../../operations/archive/restic-nodes.ts';
import type { OperationContext } from '../../../operations/context.ts';
import { readCurrentFleet } from '../../../operations/source/current-fleet.ts';
import { type CheckResult, toPass, toWarning } from './check-result.ts';

const CHECK = 'restic';

/** Returns no result if restic works on this host, or if nothing needs it. */
export async function checkResticProgram(ctx: OperationContext, signal: AbortSignal): Promise<readonly CheckResult[]> {
  const { archives } = ctx.deps;
  const problem = await archives?.findResticProblem(signal);
  if (!archives || !problem) return [];
  const users = await listUsers(ctx);
  const says =
    (await describeResticNeed(problem, listAllStores(archives))) ??
    (users.length > 0 &&
      `${problem}, but \`backup.restic\` is set for ${formatNameList(users.map(({ name }) => name))}`);
  return says ? [{ check: CHECK, ok: false, says, help: INSTALL_RESTIC }] : [];
}

/**
 * Runs restic on each node whose stacks use it or have their newest archive in it. The `node` checks report a node that
 * does not answer.
 */
export async function checkResticOnNodes(ctx: OperationContext, signal: AbortSignal): Promise<readonly CheckResult[]> {
  const { archives, state } = ctx.deps;
  if (!archives || (await archives.findResticProblem(signal)) !== null) return [];
  const users = (await listUsers(ctx)).filter(({ name }) => state.stack.backupNeeds.get(name)?.hasData !== false);
  const archived = await listStacksInRestic(listAllStores(archives));
  const nodes = await Promise.all([
    ...users.map((stack) => listDataNodes(ctx, stack, signal)),
    // The archives of a node that is no longer configured would be restored on this host.
    ...archived.map((name) => {
      const node = getNodeName(name);
      return ctx.nodeNames.includes(node) ? listDataNodes(ctx, { name, node }, signal) : [LOCAL_NODE];
    }),
  ]);
  const tried = [...(await tryResticOnNodes(ctx, nodes.flat(), signal))];
  const working = tried.flatMap(([node, obstacle]) => (obstacle === null ? node : []));
  const says = `runs in the helper container on ${formatNameList(working)}`;
  return [
    ...(working.length > 0 ? [toPass(CHECK, says)] : []),
    ...tried.flatMap(([node, obstacle]) => (obstacle === null ? [] : reportObstacle(node, obstacle))),
  ];
}

/** Another node can do without restic, because a restore then goes through this host. */
function reportObstacle(node: string, obstacle: string): CheckResult {
  const problem = describeResticObstacle(node, obstacle);
  if (node === LOCAL_NODE) {
    const says = `${problem}; backups read all data each time, and the folders that restic has walked cannot be restored here`;
    return { check: CHECK, ok: false, says, help: `${INSTALL_RESTIC}, and put it first in PATH` };
  }
  const says = `${problem}; backups there read all data each time, and a restore needs restic on another node`;
  const help = `set nodes.${node}.helperImage to an image with restic 0.18 or newer, or set \`backup.restic: []\` for its stacks`;
  return toWarning(CHECK, says, help);
}

async function listUsers(ctx: OperationContext): Promise<readonly LoadedStack[]> {
  // The `source` check reports an unreadable fleet.
  const snapshot = await readCurrentFleet(ctx).catch(() => null);
  const stacks = [...(snapshot?.fleet.stacks.values() ?? [])];
  return stacks.filter((stack) => readBackupSettings(stack).restic?.length);
}

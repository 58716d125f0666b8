// Decides which secrets and settings one stack of a recovery gets. A stack that was lost with its host or node gets
// those that it had last, and any other gets those in its archive.

import type { Manifest } from '../../../core/archive/manifest.ts';
import { Fault } from '../../../core/fault.ts';
import type { Recover } from '../../../core/spec/kinds/request.ts';
import { getRecoverTarget, listReplacedStacks } from '../../../core/spec/kinds/request.ts';
import { formatNameList } from '../../../core/spec/suggest.ts';
import { parseDocument } from '../../../core/spec/yaml.ts';
import { formatStackId } from '../../../core/state/stack-id.ts';
import { canonicalJson } from '../../../engine/digest.ts';
import { findLastRestore } from '../../../state/last-restore.ts';
import type { CurrentSecrets, RestoreOverrides } from '../../../state/records/restore-plan.ts';
import type { SyntheticCommit } from '../../../state/records/synthetic-commit.ts';
import { readArchive, readRequestedGroup, requireArchiveTools } from '../../archive/read-archive.ts';
import type { OperationContext } from '../../context.ts';
import type { Dependencies } from '../../dependencies.ts';
import { isUnrestoredHold } from '../../reconcile/request-holds.ts';
import { listSharedData } from '../plan/private-data.ts';
import { toRestoredVar } from '../plan/synthetic-stack.ts';
import { describeRotations, listSecretNames } from '../rotated-secrets.ts';

type Subject = Pick<Recover, 'stacks' | 'node' | 'rename' | 'archivedSecrets'>;

/** Whether the stack's data went with its host or its node, while the controller still has its secrets. */
function isLost({ store }: Dependencies, request: Subject, stack: string): boolean {
  const target = getRecoverTarget(request, stack);
  if (store.applied(target) !== null) return false;
  return target === stack ? store.holds(stack).some(isUnrestoredHold) : listReplacedStacks(request).includes(stack);
}

/** Throws USAGE if `archivedSecrets` names a key that the archive lacks. */
export function chooseCurrentSecrets(
  deps: Dependencies,
  request: Subject,
  stack: string,
  manifest: Manifest,
): CurrentSecrets | undefined {
  const except = new Map(Object.entries(request.archivedSecrets ?? {})).get(stack) ?? [];
  const keys = listSecretNames(manifest);
  const unknown = except.find((key) => !keys.includes(key));
  if (unknown !== undefined)
    throw new Fault(
      'USAGE',
      `the archive of ${stack} has no secret ${unknown}; it has ${formatNameList(keys) || 'none'}`,
    );
  return isLost(deps, request, stack) ? { owner: stack, except } : undefined;
}

export async function describeRequestRotations(
  ctx: OperationContext,
  request: Recover,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const { archives } = requireArchiveTools(ctx.deps);
  const lines: string[] = [];
  for (const { stack, archive } of (await readRequestedGroup(archives, request)).members) {
    if (!request.stacks.includes(stack)) continue;
    const { manifest } = await readArchive(archives, archive);
    const current = chooseCurrentSecrets(ctx.deps, request, stack, manifest);
    lines.push(...(await describeRotations(ctx, manifest, getRecoverTarget(request, stack), current, signal)));
  }
  return lines;
}

/**
 * Returns the overrides of the restore or clone that created a lost stack, if the stack is recovered from an archive
 * that is no newer than the one used then. Without them, a clone would come back with the ports and providers of its
 * original.
 */
export function recallOverrides(
  deps: Dependencies,
  request: Subject,
  stack: string,
  manifest: Manifest,
): RestoreOverrides {
  const restore = isLost(deps, request, stack) ? findLastRestore(deps.state, stack) : undefined;
  if (restore?.plan.stack !== manifest.stack || manifest.madeAtMs > restore.plan.made.madeAtMs) return {};
  const { made, folders, volumes } = restore.plan;
  const { vars = {}, integrate = {} } = readDeclaration(made);
  const isChanged = ([name, value]: [string, unknown]): boolean =>
    !Object.hasOwn(manifest.vars, name) ||
    canonicalJson(value) !== canonicalJson(toRestoredVar(manifest.vars[name]!, manifest, stack));
  const hadSharedData =
    folders.some(({ kind, payload }) => kind === 'host' && !made.private?.paths?.includes(payload)) ||
    volumes.some(
      ({ key, live }) =>
        live !== undefined && listSharedData(manifest).volumes.includes(key) && !made.private?.volumes?.includes(key),
    );
  return {
    vars: Object.fromEntries(Object.entries(vars).filter(isChanged)),
    integrate: Object.fromEntries(
      Object.entries(integrate).filter(([plug, provider]) => manifest.integrate[plug]?.provider !== provider),
    ),
    skipIntegration: Object.keys(manifest.integrate).filter((plug) => !Object.hasOwn(integrate, plug)),
    ...(made.isolation && { isolation: made.isolation }),
    ...(made.ports && { ports: made.ports }),
    ...(hadSharedData && { isSuccessor: true }),
  };
}

function readDeclaration({ files, stack }: SyntheticCommit): Pick<RestoreOverrides, 'vars' | 'integrate'> {
  for (const { path, text } of files) {
    const value = text && (parseDocument(path, text).parsed?.value as Record<string, unknown> | undefined);
    if (value && value['kind'] === 'Stack' && formatStackId(String(value['name']), String(value['node'])) === stack)
      return value;
  }
  return {};
}

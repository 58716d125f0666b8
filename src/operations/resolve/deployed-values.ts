// Lets heals, rollbacks, hooks and jobs use the host env files of the last deploy, while today's would take values away.

import { ignoreFault } from '../../core/fault.ts';
import { listNewGaps } from '../../core/start-check/value-gaps.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { Dependencies } from '../dependencies.ts';
import { MAX_PROJECT_FILE_BYTES } from '../stack-paths.ts';
import { InvalidStack, ignoreUnresolved } from './invalid-stack.ts';
import { recallRunningInputs } from './running-inputs.ts';

/** The contents of host files, by absolute path. */
export type DeployedFiles = ReadonlyMap<string, Uint8Array>;

/** Returns the host files of the last deploy that have since been changed or deleted. */
async function recallChangedFiles(deps: Dependencies, stack: string): Promise<DeployedFiles> {
  const changed = new Map<string, Uint8Array>();
  for (const { hostPath, bytes, isSecret } of (await recallRunningInputs(deps, stack))?.files ?? []) {
    if (hostPath === null || isSecret) continue;
    const today = await deps.hostFiles.read(hostPath, MAX_PROJECT_FILE_BYTES).catch(ignoreFault);
    if (!today || Buffer.compare(today, bytes) !== 0) changed.set(hostPath, bytes);
  }
  return changed;
}

/**
 * Resolves with today's host files. If that fails or loses values, and the deployed files do better, it uses those.
 * A new value that takes nothing away is used at once, because a job may be the only one that reads it. With
 * `keepsAll`, such a value counts as a fault too.
 */
export async function keepDeployedValues<Result extends { readonly desired: Desired }>(
  deps: Dependencies,
  stack: string,
  resolve: (deployedFiles?: DeployedFiles) => Promise<Result>,
  keepsAll = false,
): Promise<Result> {
  const deployed = deps.store.applied(stack)?.desired;
  if (!deployed?.hostInputs) return resolve();
  const countFaults = (result: Result | InvalidStack): number => {
    if (result instanceof InvalidStack) return Number.POSITIVE_INFINITY;
    const { desired } = result;
    const lostFiles = deployed.hostInputs?.filter((path) => !desired.hostInputs?.includes(path)) ?? [];
    const changed = keepsAll && desired.digest !== deployed.digest ? 1 : 0;
    return changed + lostFiles.length + listNewGaps(desired, deployed, deps.state.controller.salt.get() ?? '').length;
  };
  const current = await resolve().catch((error: unknown) => {
    if (error instanceof InvalidStack) return error;
    throw error;
  });
  const faults = countFaults(current);
  const files = faults > 0 ? await recallChangedFiles(deps, stack) : new Map();
  const recalled = files.size > 0 ? await resolve(files).catch(ignoreUnresolved) : null;
  if (recalled && countFaults(recalled) < faults) return recalled;
  if (current instanceof InvalidStack) throw current;
  return current;
}

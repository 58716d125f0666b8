// Tells someone who asks for the controller's state in a mere clone where to ask instead.
import { relative } from 'node:path';
import type { HostFacts } from '../app/published/inspect-host.ts';
import { Fault, ignoreFault } from '../core/fault.ts';
import { isStrictlyWithin } from '../core/paths.ts';
import { UsageError } from '../core/usage-error.ts';
import type { Command, CommandContext } from './command.ts';

const ONLY_A_CLONE = 'no stack is deployed from this machine';
const ASK_THE_SERVER =
  "to see the fleet's stacks, pass --server URL with the address of its dashboard, or run this on the controller's host";

export const CLONE_HINT = `${ONLY_A_CLONE}; ${ASK_THE_SERVER}`;

export const createCloneError = (): UsageError => new UsageError(`${ONLY_A_CLONE}\n  help     ${ASK_THE_SERVER}`);

/** Runs the command. In a clone, the hint follows its empty result, or replaces the advice to configure a repository. */
export async function runWithCloneHint(command: Command, context: CommandContext): Promise<number> {
  if (!command.readsController || context.isRemote) return command.run(context);
  const inspectHost = async () => (await context.openApp('state')).system.inspectHost();
  const code = await command.run(context).catch(async (error: unknown) => {
    if (!(error instanceof Fault) || error.code !== 'USAGE') throw error;
    const host = await inspectHost();
    throw !host.hasSource && (await isOnlyAClone(context, host)) ? createCloneError() : error;
  });
  if (await isOnlyAClone(context, await inspectHost())) context.io.log(CLONE_HINT);
  return code;
}

/**
 * Whether this looks like a laptop: the working directory is in a clone, and nothing has made this machine a server. A
 * windlass.yaml that is committed came with the clone, so it does not count.
 */
export async function isOnlyAClone(
  context: CommandContext,
  { isUsed, hasSource, settingsPath }: HostFacts,
): Promise<boolean> {
  const clone = isUsed ? null : await context.clone?.().catch(ignoreFault);
  // A clone with several remotes and no origin throws.
  if (!clone || (await clone.remote().catch(() => true)) === null) return false;
  if (!hasSource || settingsPath === null) return true;
  if (!isStrictlyWithin(settingsPath, clone.folder)) return false;
  const { commit } = await clone.head();
  return commit !== null && (await clone.file(commit, relative(clone.folder, settingsPath))) !== null;
}

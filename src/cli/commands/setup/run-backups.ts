// Takes, replicates and drills the first backups for `windlass setup`, and prints one line for each result.
import type { App } from '../../../app/app.ts';
import type { Call } from '../../../app/call.ts';
import type { FirstBackup } from '../../../app/protect/first-backups.ts';
import { oneLine } from '../../../core/escape-text.ts';
import { formatStackAddress } from '../../../core/state/stack-address.ts';
import type { CommandContext, OpenedApp } from '../../command.ts';
import { reportError } from '../../report-error.ts';
import { withHiddenSteps } from '../../transfer-line.ts';
import { formatFault } from '../../views/fault.ts';
import { formatNewArchive, prefixNotes } from '../backups/create.ts';
import type { SetupPlan } from './plan-steps.ts';

/**
 * Opens the installation by its written settings alone, as the service does. A flag such as `--source .` would now mean
 * another place, because setup has moved to the service's folder.
 */
export function openInstallation({ open, flags }: CommandContext, { host }: SetupPlan): Promise<OpenedApp> {
  const cleared = Object.fromEntries(Object.keys(flags).map((name) => [name, undefined]));
  return open('source', { ...cleared, config: host.found.settingsPath, state: host.found.stateDir });
}

export const openApp = async (context: CommandContext, plan: SetupPlan): Promise<App> =>
  (await openInstallation(context, plan)).app;

/** Prints the error and returns null if `work` fails, because one stack must not keep the others from their backups. */
export async function attempt<T>(
  context: CommandContext,
  plan: SetupPlan,
  work: (app: App, call: Call) => Promise<T>,
): Promise<T | null> {
  context.stop.throwIfAborted();
  try {
    const app = await openApp(context, plan);
    return await withHiddenSteps(context, (call) => work(app, call));
  } catch (error) {
    reportError(context.io, error);
    return null;
  }
}

/** Returns the commands that repeat what did not succeed. */
export async function runBackups(
  context: CommandContext,
  plan: SetupPlan,
  due: readonly FirstBackup[],
): Promise<readonly string[]> {
  const taken: FirstBackup[] = [];
  const failures: string[] = [];
  for (const backup of due)
    if (await backUp(context, plan, backup.stack)) taken.push(backup);
    else failures.push(`windlass backup ${formatStackAddress(backup.stack)}`);
  // The archives are copied to the replicas before the drills, which take longer and protect nothing.
  if (taken.length > 0 && plan.draft.config.archives?.replicas?.length && !(await replicate(context, plan)))
    failures.push('windlass backups replicate');
  for (const { stack, hasDrill } of taken)
    if (hasDrill && !(await drill(context, plan, stack)))
      failures.push(`windlass backups drill ${formatStackAddress(stack)}`);
  return failures;
}

async function backUp(context: CommandContext, plan: SetupPlan, stack: string): Promise<boolean> {
  const result = await attempt(prefixNotes(context, stack), plan, ({ backups }, call) =>
    backups.create({ stack, waits: true }, call),
  );
  if (result === null) return false;
  if (result.partial) plan.warn(`${stack}: ${formatNewArchive(result)}`);
  else plan.pass('backup', `${stack}: ${formatNewArchive(result)}`);
  return true;
}

async function replicate(context: CommandContext, plan: SetupPlan): Promise<boolean> {
  const { io } = context;
  const reply = await attempt(context, plan, ({ backups }, call) => backups.replicate({ ids: [] }, call));
  if (reply === null) return false;
  for (const { name, fault } of reply.details)
    if (fault === null) plan.pass('off-site', `the archives are copied to ${name}`);
    else io.log(`cannot copy the archives to ${name}:\n${formatFault(io.stderrPainter, fault)}`);
  return reply.details.every(({ fault }) => fault === null);
}

/** The commit that setup has pushed may have started a rehearsal, so the drill waits for its turn on the node. */
async function drill(context: CommandContext, plan: SetupPlan, stack: string): Promise<boolean> {
  const result = await attempt(prefixNotes(context, stack), plan, ({ backups }, call) =>
    backups.drill({ stack, waits: true }, call),
  );
  if (result === null) return false;
  const { outcome, message } = result;
  if (outcome === 'verified') plan.pass('drill', `${stack}: ${oneLine(message)}`);
  else plan.warn(`the drill of ${stack} is ${outcome}: ${oneLine(message)}`);
  return outcome === 'verified' || outcome === 'inconclusive';
}

// The last step of `windlass setup`: takes, drills and replicates the backups of the stacks that have none yet.

import type { App } from '../../../app/app.ts';
import type { FirstBackup, FirstBackups } from '../../../app/protect/first-backups.ts';
import { oneLine } from '../../../core/escape-text.ts';
import { Fault } from '../../../core/fault.ts';
import type { CommandContext } from '../../command.ts';
import { openRootCheckout } from '../backups/protect.ts';
import type { SetupPlan } from './plan-steps.ts';
import { attempt, openApp, runBackups } from './run-backups.ts';

/** How long the controller may take to accept and deploy the commit with the settings. */
const RECONCILE_TIMEOUT_MS = 2 * 60_000;

const NONE: FirstBackups = { due: [], skipped: [] };

const hasController = ({ service, controller }: SetupPlan): boolean => service !== null || controller.isRunning;

/**
 * The backup settings are read from the checkout only if there is a controller, because nothing else would accept the
 * commits that this run pushes.
 */
const readsCheckout = (plan: SetupPlan): boolean => hasController(plan) && plan.clone !== null;

/**
 * Lists the backups for the summary of changes. Before the first deploy, nobody knows what they would stop, so
 * `takeFirstBackups` asks for those itself.
 */
export async function planFirstBackups(context: CommandContext, plan: SetupPlan): Promise<readonly FirstBackup[]> {
  const { isUsed, text, movedFrom, settingsPath, stateDir } = plan.host.found;
  if (context.flags['no-backup'] || !isUsed || text === undefined || movedFrom !== null) return [];
  // The flags are not in the settings yet, so they still count here.
  const opening = context.open('source', { config: settingsPath, state: stateDir }).then(({ app }) => app);
  return (await list(context, plan, readsCheckout(plan), opening)).due;
}

async function list(
  context: CommandContext,
  plan: SetupPlan,
  usesCheckout: boolean,
  opening: Promise<App> = openApp(context, plan),
): Promise<FirstBackups> {
  try {
    const app = await opening;
    const checkout = usesCheckout ? (await openRootCheckout(context)).checkout : undefined;
    return await app.backups.listFirst({ checkout }, context.call);
  } catch (error) {
    if (!(error instanceof Fault) || context.stop.aborted) throw error;
    plan.warn(`cannot tell which stacks have no backup yet: ${oneLine(error.message)}`);
    return NONE;
  }
}

/** The controller would otherwise take a backup that the user has declined, or one that this command is about to take. */
async function keepFromController(
  context: CommandContext,
  plan: SetupPlan,
  due: readonly FirstBackup[],
): Promise<void> {
  if (due.length === 0) return;
  const app = await openApp(context, plan);
  await app.backups.skipFirst({ stacks: due.map(({ stack }) => stack) });
}

export function describeFirstBackups(backups: readonly FirstBackup[], { draft }: SetupPlan): readonly string[] {
  if (backups.length === 0) return [];
  const copies = draft.config.archives?.replicas?.length ? ' and copy them off-site' : '';
  return [
    `take the first backups${copies}; --no-backup leaves them to their schedules`,
    ...backups.map(({ stack, stops, isStopAvoidable, hasDrill }) => {
      const condition = isStopAvoidable ? ' if it has to' : '';
      const downtime = stops.length > 0 ? `stops ${stops.join(', ')} for the backup${condition}` : 'stops no service';
      return `  ${stack}: ${downtime}${hasDrill ? ', and drills a restore on a copy' : ''}`;
    }),
  ];
}

/** `announced` are the backups that the user has agreed to. Returns the commands that repeat what did not succeed. */
export async function takeFirstBackups(
  context: CommandContext,
  plan: SetupPlan,
  announced: readonly FirstBackup[],
): Promise<readonly string[]> {
  const { io, stop } = context;
  if (!plan.host.found.isUsed && plan.service === null) return [];
  if (context.flags['no-backup']) {
    await keepFromController(context, plan, (await list(context, plan, readsCheckout(plan))).due);
    return [];
  }
  // The controller first gets time to deploy the new settings. The result of that wait is ignored, because a stack that
  // is not Ready is backed up all the same.
  if (announced.length > 0 && hasController(plan)) {
    const input = {
      stacks: announced.map(({ stack }) => stack),
      wait: true,
      failFast: true,
      timeoutMs: RECONCILE_TIMEOUT_MS,
    };
    await attempt(context, plan, ({ deployments }, call) =>
      deployments.reconcile(input, { ...call, note: call.onStep ?? call.note, onPreview: () => {} }),
    );
  }
  const { due, skipped } = await list(context, plan, false);
  await keepFromController(context, plan, due);
  const isAgreed = ({ stack, stops }: FirstBackup): boolean =>
    announced.some((known) => known.stack === stack && stops.every((service) => known.stops.includes(service)));
  const others = due.filter((backup) => !isAgreed(backup));
  if (others.length > 0) io.log(describeFirstBackups(others, plan).join('\n'));
  const takesAll =
    others.length === 0 || plan.isConfirmed || (io.interactive && (await io.confirm('Take these backups now?', stop)));
  for (const { stack, message } of skipped) plan.warn(`cannot plan the first backup of ${stack}: ${oneLine(message)}`);
  const failures = await runBackups(context, plan, takesAll ? due : due.filter(isAgreed));
  for (const { stack } of announced)
    if (![...due, ...skipped].some((other) => other.stack === stack))
      plan.warn(`${stack} was not backed up by this run; check that its settings are committed`);
  return failures;
}

// Leads from a restored controller to running stacks. Each step is planned from what the host has, so that a repeated
// `windlass bootstrap` continues where the last one ended.
import { resolve } from 'node:path';
import type { BootstrapResult } from '../../../app/self-backup/report.ts';
import type { CheckoutPlan, RestoredHost } from '../../../app/self-backup/restored-host.ts';
import type { ServicePlan } from '../../../app/setup/setup-host.ts';
import { type CommandContext, type NewHost, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { reportError } from '../../report-error.ts';
import { withTransferLine } from '../../transfer-line.ts';
import { formatNextSteps, formatRequestStep, formatStartStep } from '../../views/bootstrap.ts';
import { signRecovery } from './sign-recovery.ts';

/** Returns the exit code. */
export async function leadRecovery(
  context: CommandContext,
  newHost: NewHost,
  result: BootstrapResult,
): Promise<number> {
  const { io, flags, call, stop } = context;
  const named = textFlag(flags, 'checkout');
  // Opening the host changes the working directory.
  const folder = named && resolve(named);
  const host = await newHost.openRestoredHost(flags, result, call);
  try {
    const checkout = await host.planCheckout(folder);
    const service = await planService(context, host);
    const changes = describeChanges(checkout, service);
    if (changes.length > 0) io.log(`\nChanges:\n  ${changes.join('\n  ')}\n`);
    if (changes.length > 0 && !(await io.confirm('Make these changes?', stop))) {
      io.print(formatNextSteps(result));
      return EXIT.done;
    }
    // The checkout comes first, because the stacks create their folders in it once the controller runs.
    if (!checkout.exists) for (const warning of await host.cloneCheckout(checkout)) io.log(`warning: ${warning}`);
    if (service) {
      await host.startService(service);
      io.log('The controller is running as a service.');
    }
    return await recoverStacks(context, host, checkout, result);
  } catch (error) {
    const exitCode = reportError(io, error);
    io.log('The controller is restored. Run this command again to continue, or take the remaining steps yourself.');
    io.print(formatNextSteps(result));
    return exitCode;
  } finally {
    await host.close();
  }
}

/** Returns null if a controller runs already, or a service could not run it. */
async function planService({ io }: CommandContext, host: RestoredHost): Promise<ServicePlan | null> {
  if (await host.app.system.controller()) return null;
  const plan = await host.planService();
  if (!('obstacle' in plan)) return plan;
  io.log(`warning: the service is not installed: ${plan.obstacle}`);
  return null;
}

function describeChanges(checkout: CheckoutPlan, service: ServicePlan | null): readonly string[] {
  const { url, folder, owner, exists, mayShareKey } = checkout;
  const lines: string[] = [];
  if (!exists) lines.push(`clone ${url} to ${folder}, for ${owner.name}`);
  if (!exists && mayShareKey) lines.push(`copy the controller's SSH key for it, if ${owner.name} has none that works`);
  if (service?.unit) lines.push(`install ${service.path}`);
  if (service) lines.push('enable and start the service');
  return lines;
}

async function recoverStacks(
  context: CommandContext,
  host: RestoredHost,
  checkout: CheckoutPlan,
  result: BootstrapResult,
): Promise<number> {
  const { io } = context;
  const { request } = result;
  const signed = request ? await signRecovery(context, host, checkout, { ...result, request }) : EXIT.done;
  const isRunning = await host.app.system.controller();
  if (!isRunning) io.print(formatStartStep(result));
  if (request && signed !== EXIT.done) io.print(formatRequestStep(request));
  if (signed === 'elsewhere' || signed === EXIT.done)
    return isRunning ? followStacks(context, host, result) : EXIT.done;
  io.log('\nThe recovery has not been requested. Once it is, run this command again to follow it.');
  return signed;
}

async function followStacks(
  { io, call }: CommandContext,
  { app }: RestoredHost,
  result: BootstrapResult,
): Promise<number> {
  const stacks = result.stacks.flatMap(({ stack, state }) => (state === 'waits' || state === 'new' ? stack : []));
  if (stacks.length > 0) io.log('\nFollowing the stacks. Ctrl+C ends only this display.');
  const followed = await app.system.followRecovery({ stacks }, withTransferLine(io, call));
  const missing = [
    ...followed.filter(({ state }) => state === 'failed' || state === 'pending'),
    ...result.stacks.filter(({ state }) => state === 'no-archive' || state === 'unchecked'),
  ].map(({ stack }) => stack);
  if (missing.length > 0) {
    io.log(`Not back yet: ${missing.join(', ')}. \`windlass get\` says why; run this command again to continue.`);
    return EXIT.failed;
  }
  const running = followed.flatMap(({ stack, state }) => (state === 'runs' ? stack : []));
  if (running.length === 0) io.log('No stack waits for its data. `windlass get` shows their status.');
  else io.log(`The host is recovered. Running again: ${running.join(', ')}.`);
  return EXIT.done;
}

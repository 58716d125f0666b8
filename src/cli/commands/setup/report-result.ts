// Ends `windlass setup` with what needs attention, the next step, and one line that sums all of that up.
import { formatListenAddress, parseListenAddress } from '../../../core/spec/listen-address.ts';
import type { CommandContext } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { NEXT_STEPS } from '../../views/next-steps.ts';
import { printChecks, runChecks } from '../system/doctor.ts';
import type { SetupPlan } from './plan-steps.ts';
import { openInstallation } from './run-backups.ts';

interface Outcome {
  /** The commands that repeat the backups, copies and drills that did not succeed. */
  readonly failures: readonly string[];
  readonly hasWarned: boolean;
}

/** Returns the exit code. */
export async function reportResult(
  context: CommandContext,
  plan: SetupPlan,
  { failures, hasWarned }: Outcome,
): Promise<number> {
  const { io, call } = context;
  const gaps = listGaps(plan);
  io.log(['', ...describeController(plan), ...gaps].join('\n'));
  const checks = plan.service === null ? [] : await runChecks(openInstallation(context, plan), call);
  const problems = checks.filter(({ ok, warning }) => !ok || warning);
  printChecks(io, problems);
  const cures = problems.every(({ ok }) => ok) ? failures : [...failures, 'windlass doctor'];
  if (cures.length > 0) {
    io.log(`Setup is not complete. Fix the errors above, then run: ${cures.join('; ')}`);
    return EXIT.failed;
  }
  if (!plan.controller.isRunning) io.log(`Next:\n  ${NEXT_STEPS.protect}`);
  const needsAttention = hasWarned || gaps.length + problems.length > 0;
  io.log(needsAttention ? 'Setup is complete, but read the warnings above.' : 'Setup is complete.');
  return EXIT.done;
}

function describeController({ draft: { config, path }, service }: SetupPlan): readonly string[] {
  const state = service
    ? 'The controller is running as a service.'
    : `The settings are ready. Start or restart the controller with: windlass run --config ${path}`;
  const { listen = '', tokenFile, tls } = config.api ?? {};
  const address = parseListenAddress(listen);
  if (!address || !('port' in address)) return [state];
  const url = `http${tls ? 's' : ''}://${formatListenAddress(address)}`;
  return [state, `The dashboard is at ${url}${tokenFile ? `, and its token is in ${tokenFile}` : ''}.`];
}

function listGaps({ draft: { config, path }, controller }: SetupPlan): readonly string[] {
  const gaps: string[] = [];
  if (!config.notify?.length) gaps.push('Nobody gets alerts; to change that, run this again with --notify KIND.');
  if (!config.trust?.anchor) gaps.push('Nobody can approve a restore; run this again with --approver or --policy.');
  if (!config.hostAccess && !controller.isRunning)
    gaps.push(
      `Whoever can deploy controls this host and its trust anchor; to prevent that, set \`hostAccess\` in ${path}.`,
    );
  return gaps;
}

// Names the stacks that ask for an outdated version of a bundled app, or still run an earlier template of it.

import { ignoreFault } from '../../../core/fault.ts';
import { listFormerStacks } from '../../../core/spec/former-apps.ts';
import { findOutdatedApp } from '../../../core/spec/outdated-apps.ts';
import type { OperationContext } from '../../../operations/context.ts';
import { loadStackAtRevision } from '../../../operations/hooks/load-revision.ts';
import { trustsAnyHost } from '../../../operations/resolve/proxy-trust.ts';
import { type CheckResult, toFailedCheck, toWarning } from './check-result.ts';

const HELP = 'commit a change that recreates the service, such as a more exact `version`, when a restart suits you';

/** `tip` is the newest commit. */
export async function checkApps(ctx: OperationContext, tip: string, signal: AbortSignal): Promise<CheckResult[]> {
  const results: CheckResult[] = [];
  const declared = await ctx.reader.read(tip).catch(ignoreFault);
  for (const [name, wanted] of declared?.fleet.stacks ?? []) {
    const outdated = findOutdatedApp(wanted);
    if (outdated) results.push({ check: `version of ${name}`, ok: true, warning: true, ...outdated });
    if (trustsAnyHost(ctx.deps, wanted))
      results.push(
        toWarning(
          `hostname of ${name}`,
          'Keycloak takes its address from the X-Forwarded headers of each request, so a forged one can end up in a password reset link',
          `add \`hostname: https://login.example.org\`, with its public address, to \`vars\` in ${wanted.place.file}`,
        ),
      );
    const applied = listFormerStacks(wanted).length > 0 && ctx.deps.store.applied(name);
    if (!applied) continue;
    const check = `app of ${name}`;
    try {
      const { stack, snapshot } = await loadStackAtRevision(ctx, applied.revision, name);
      const { desired } = await ctx.forStack(stack).resolver.resolve(stack, snapshot, signal);
      const says = 'waits for a corrected template';
      if (desired.hasFormerTemplate) results.push(toWarning(check, says, HELP));
    } catch (error) {
      results.push({ ...toFailedCheck(check, error, ''), ok: true, warning: true });
    }
  }
  return results;
}

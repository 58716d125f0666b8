// Offers to sign and push the recovery of a lost host in its new checkout. `windlass request` does the signing, so the
// signer sees the same review as anywhere else.
import type { BootstrapResult } from '../../../app/self-backup/report.ts';
import type { CheckoutPlan, RestoredHost } from '../../../app/self-backup/restored-host.ts';
import { oneLine } from '../../../core/escape-text.ts';
import { Fault } from '../../../core/fault.ts';
import { UsageError } from '../../../core/usage-error.ts';
import type { CommandContext } from '../../command.ts';
import { openCloneService } from '../../signing.ts';

/** Returns the exit code of the request, or `elsewhere` if the user will sign on another machine. */
export function signRecovery(
  context: CommandContext,
  host: RestoredHost,
  checkout: CheckoutPlan,
  { request, settingsPath, stateDir }: BootstrapResult & { readonly request: readonly string[] },
): Promise<number | 'elsewhere'> {
  const { io, flags } = context;
  return host.inCheckout(checkout, async () => {
    if (flags['force']) io.log('warning: sign only once the old controller has exited, or it runs the recovery too');
    if (!(await chooseKey(context, host, checkout))) return 'elsewhere';
    return await context.runCommand([...request.slice(1), '--config', settingsPath, '--state', stateDir]);
  });
}

/** Asks for a key until git has one that the policy lists. Returns false if the user names none. */
async function chooseKey(context: CommandContext, host: RestoredHost, checkout: CheckoutPlan): Promise<boolean> {
  const { io, stop } = context;
  const service = await openCloneService(context);
  const authority = await service.readAuthority();
  if (authority.hint.fleet !== (await host.app.system.inspectHost()).fleet)
    throw new UsageError(
      `${checkout.folder} has another trust anchor than the controller\n  help     name a clone of ${checkout.url}, or a new folder, with --checkout`,
    );
  const names = [...new Set(authority.signers.principals.values())].join(', ');
  for (let place = 'on this host'; ;) {
    const { principal, signing } = await service.identifySigner(authority);
    // Some keys cannot be identified until git signs with them.
    const mayCount = principal !== null || (signing.hasKey && signing.fingerprint === null);
    if (mayCount && signing.problem === undefined) return true;
    io.log(oneLine(signing.problem ?? `The recovery must be signed, and no key of ${names} was found ${place}.`));
    const file = await io.ask('File with your private SSH key, or nothing to sign on another machine: ', stop);
    if (file === null) throw new Fault('CANCELLED', 'nothing was signed');
    if (file === '') return false;
    await host.recordSigningKey(checkout, file);
    place = `in ${file}`;
  }
}

// Decides how far a request command goes: a commit in the clone, a push, or all the way to the controller's result.
import type { CloneRemote, CloneService } from '../../../app/clone/clone-service.ts';
import { readIdentity } from '../../../app/published/read-status.ts';
import { Fault } from '../../../core/fault.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type CommandContext, textFlag } from '../../command.ts';
import { openPushRemote, requireRemote } from '../../publish.ts';

export interface Route {
  /** Null if nothing is pushed. */
  readonly remote: CloneRemote | null;
  /**
   * Set if the request is pushed straight to the deployed branch so that it runs now: with --wait, or in an interactive
   * restore on the controller's host. --push alone does not set it.
   */
  readonly isDirect: boolean;
  /** Set if the controller would find the request without a push, because it follows this very checkout. */
  readonly isWatched: boolean;
  /** Whether this host's controller can check the request before it is signed. */
  readonly checks: boolean;
  /** Whether the command waits for the result, provided that the request needs nobody else. */
  readonly follows: boolean;
}

const EXCLUSIVE_FLAGS = [
  ['approve', 'no-approve'],
  ...['push', 'pr', 'wait'].map((name) => [name, 'no-push']),
  ...['pr', 'branch', 'no-approve', 'not-before'].map((name) => ['wait', name]),
] as const;

export function checkRouteFlags({ flags }: CommandContext): void {
  for (const [first = '', second = ''] of EXCLUSIVE_FLAGS)
    if (flags[first] && flags[second]) throw new UsageError(`pass only one of --${first} and --${second}`);
}

export async function chooseRoute(context: CommandContext, local: CloneService, kind: unknown): Promise<Route> {
  const { io, flags } = context;
  const isAsked = io.interactive && !flags['yes'];
  const isNamed = flags['push'] === true || flags['pr'] === true;
  // An upgrade request does not look for this host's controller. A command opens the application only once, and an
  // upgrade must open it on the clone, to read the new image.
  const needsHost = kind !== 'Upgrade' && (isAsked || isNamed || flags['wait'] === true);
  const host = needsHost ? await findOwnController(context, local) : null;
  if (flags['wait'] && host === null)
    throw new UsageError(
      '--wait needs the controller of this repository on this host\n  help     run it there, with sudo for a system service, or pass --push instead',
    );
  const isGuided = isAsked && kind === 'Restore' && !flags['no-push'] && !flags['branch'] && !flags['no-approve'];
  const runsNow = host !== null && !isNamed && (flags['wait'] === true || isGuided);
  const isWatched = runsNow && host.followsCheckout;
  const remote =
    flags['pr'] === true || (flags['wait'] && runsNow && !isWatched)
      ? await requireRemote(local, flags)
      : runsNow && !isWatched
        ? await local.clone.remote(textFlag(flags, 'remote'))
        : await openPushRemote(local, flags);
  return {
    remote,
    isDirect: remote !== null && (runsNow || flags['wait'] === true),
    isWatched,
    // A purge cannot be checked yet, because it is signed before its stack is gone. Nor can a recovery, which is signed
    // before its archives are imported.
    checks: host !== null && kind !== 'Purge' && kind !== 'Recover' && flags['not-before'] === undefined,
    follows:
      host !== null && ((isAsked && kind === 'Restore') || flags['wait'] === true) && (remote !== null || isWatched),
  };
}

/** Returns null unless the settings that this command finds have the anchor of the clone's fleet. */
async function findOwnController(
  context: CommandContext,
  { clone }: CloneService,
): Promise<{ readonly followsCheckout: boolean } | null> {
  try {
    if (!(await context.hasState?.())) return null;
    const { fleet, isUsed, sourceUrl } = await (await context.openApp('state')).system.inspectHost();
    const identity = await readIdentity(clone, (await clone.head()).commit);
    if (!isUsed || fleet === null || fleet !== identity?.fleet) return null;
    return { followsCheckout: sourceUrl.replace(/^file:\/\/|(?:\/\.git)?\/?$/g, '') === clone.folder };
  } catch (error) {
    // Signing needs no controller. The search for the archive reports an unusable state directory.
    if (error instanceof Fault || error instanceof UsageError) return null;
    throw error;
  }
}

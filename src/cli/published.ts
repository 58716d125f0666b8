// Decides whether a command answers from this machine's state or from the status document, which the controller
// publishes in the git repository.
import type { CloneService } from '../app/clone/clone-service.ts';
import type { HostFacts } from '../app/published/inspect-host.ts';
import { Fault } from '../core/fault.ts';
import type { PublishedArchive, StatusReading } from '../core/published/document.ts';
import { SudoNeededError } from '../core/usage-error.ts';
import type { CommandContext, Flag } from './command.ts';
import { openCloneService, tryOpenCloneService } from './signing.ts';
import { formatStatusReading } from './views/published-status.ts';

export const PUBLISHED_FLAG: Flag = {
  type: 'boolean',
  help: "read the controller's status document, even if this machine has state of its own",
};

export interface PublishedLookup {
  readonly clone: CloneService['clone'];
  readonly reading: StatusReading;
  /** Null with --published, or if only root can read this machine's state. */
  readonly host: HostFacts | null;
}

export const namesStateDirectory = ({ flags }: CommandContext): boolean =>
  flags['state'] !== undefined || Boolean(process.env['WINDLASS_STATE']);

/** Whether this machine has a state directory or a repository of its own to answer about. */
const isConfigured = (context: CommandContext, host: HostFacts): boolean =>
  host.isUsed || host.hasSource || namesStateDirectory(context);

/** Reads the status document and logs its age or its problem. Returns null if this machine's own state applies. */
export async function lookUpPublished(
  context: CommandContext,
  hasOwnAnswer: (host: HostFacts) => boolean | Promise<boolean>,
): Promise<PublishedLookup | null> {
  const lookup = await chooseLookup(context, hasOwnAnswer);
  for (const line of lookup ? formatStatusReading(lookup.reading) : []) context.io.log(line);
  return lookup;
}

async function chooseLookup(
  context: CommandContext,
  hasOwnAnswer: (host: HostFacts) => boolean | Promise<boolean>,
): Promise<PublishedLookup | null> {
  if (context.flags['published']) return readLookup(context, null, hasOwnAnswer);
  try {
    return await readLookup(context, await (await context.openApp('state')).system.inspectHost(), hasOwnAnswer);
  } catch (error) {
    // On the controller's host, the status document answers those who cannot read the state.
    if (!(error instanceof SudoNeededError) || !context.clone || (await tryOpenCloneService(context)) === null)
      throw error;
    const lookup = await readLookup(context, null, hasOwnAnswer);
    if (lookup?.reading.kind !== 'verified') throw error;
    return lookup;
  }
}

async function readLookup(
  context: CommandContext,
  host: HostFacts | null,
  hasOwnAnswer: (host: HostFacts) => boolean | Promise<boolean>,
): Promise<PublishedLookup | null> {
  if (host && (!context.clone || (await hasOwnAnswer(host)))) return null;
  const service = host ? await tryOpenCloneService(context) : await openCloneService(context);
  if (service === null) return null;
  const { clone } = service;
  const { readIdentity, readPublishedStatus } = await import('../app/published/read-status.ts');
  if (host && isConfigured(context, host)) {
    // The working directory may be in a repository that has nothing to do with the configured one.
    const identity = await readIdentity(clone, (await clone.head()).commit);
    if (identity === null || (host.fleet !== null && host.fleet !== identity.fleet)) return null;
  }
  const reading = await readPublishedStatus(clone, Date.now());
  return { clone, reading, host };
}

/**
 * Reads the list of archives from the status document. Returns null if the local store should be listed instead.
 * `archives` is null if there is no document, but this machine has a state directory to list. In any other case, a
 * missing list throws STATUS_UNKNOWN.
 */
export async function findPublishedArchives(
  context: CommandContext,
): Promise<{ readonly archives: readonly PublishedArchive[] | null } | null> {
  const lookup = await lookUpPublished(
    context,
    // State without a trust anchor may be left from a trial, and must not hide the archives of the clone's fleet.
    async ({ isUsed, fleet, hasExternalArchives }) =>
      (isUsed && (fleet !== null || namesStateDirectory(context) || context.flags['config'] !== undefined)) ||
      hasExternalArchives ||
      (await (await context.openApp('state')).backups.list({})).length > 0,
  );
  if (lookup === null) return null;
  const { reading, host } = lookup;
  if (reading.kind === 'verified' && reading.document.archives) return { archives: reading.document.archives };
  if (reading.kind === 'unknown' && host && isConfigured(context, host)) return { archives: null };
  throw createUnknownFault("the controller's archives are unknown", reading);
}

export const createUnknownFault = (message: string, reading: StatusReading): Fault =>
  new Fault('STATUS_UNKNOWN', message, {
    data: { reason: reading.kind === 'unknown' ? reading.reason : 'not-listed' },
  });

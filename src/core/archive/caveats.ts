// What a restore of an archive cannot bring back by itself, although the archive is complete.
import { isOlderVersion } from '../older-version.ts';

/** Archives store these kinds, so none may be renamed. */
export const CAVEAT_KINDS = ['subscription', 'hostname'] as const;
export const MAX_CAVEATS = 100;
export const MAX_CAVEAT_LENGTH = 4_096;

/** By service, the generated host names that its containers keep. */
export type Hostnames = Readonly<Record<string, string>>;

export interface RestoreCaveat {
  readonly service: string;
  readonly kind: (typeof CAVEAT_KINDS)[number];
  /** What a restore does not bring back, as a clause that names the service and has no full stop. */
  readonly message: string;
  /** What the operator does to get it back, in the same form. */
  readonly cure: string;
}

/** The fields of a manifest from which its caveats follow. */
interface Archived {
  readonly caveats?: readonly RestoreCaveat[];
  readonly hostnames?: Hostnames;
  readonly runtime?: string;
  readonly windlass: string;
  readonly images: readonly { readonly service: string; readonly reference: string }[];
  readonly mounts?: readonly { readonly service: string; readonly target: string; readonly status: string }[];
}

/**
 * A restore deploys the archived version, whatever git says. The running container may also have another ID by now, so
 * the archive's host name must not reach it before the restore.
 */
const HOSTNAME_TIMING =
  'commit that right after the restore, and only for the restored stack, or run `windlass resume STACK` if git has the setting already';

/** Describes a caveat of a stack that runs on the data now. */
export const formatCaveat = ({ message, cure }: RestoreCaveat): string => `${message}; ${cure}`;

/** Describes a caveat of an archive that is about to be restored, or has just been. */
export const formatRestoreCaveat = (caveat: RestoreCaveat): string =>
  caveat.kind === 'hostname' ? `${formatCaveat(caveat)}; ${HOSTNAME_TIMING}` : formatCaveat(caveat);

/** Cuts the caveats down to what a manifest can hold. */
export const limitCaveats = (caveats: readonly RestoreCaveat[]): RestoreCaveat[] =>
  caveats.slice(0, MAX_CAVEATS).map(({ service, kind, message, cure }) => ({
    service,
    kind,
    message: message.slice(0, MAX_CAVEAT_LENGTH).toWellFormed(),
    cure: cure.slice(0, MAX_CAVEAT_LENGTH).toWellFormed(),
  }));

/** Releases before 0.9.0 stored a host name only in this text, which can therefore never change. */
const STORED_HOSTNAME = /^to lead it to that data, set `hostname: "([0-9a-f]{12})"` for (\S+)$/;

function parseHostname({ runtime }: Archived, { kind, cure }: RestoreCaveat): [service: string, name: string] | null {
  const match = kind === 'hostname' && runtime !== 'swarm' && STORED_HOSTNAME.exec(cure);
  return match ? [match[2]!, match[1]!] : null;
}

/** Returns the generated host names that the archived data lies under, and that a restore gives to the services. */
export const readArchivedHostnames = (manifest: Archived): Hostnames =>
  manifest.hostnames ??
  Object.fromEntries((manifest.caveats ?? []).map((caveat) => parseHostname(manifest, caveat)).filter((one) => !!one));

/** Releases before 0.5.0 recorded no caveats, so for their archives only RabbitMQ's image gives a hint. */
export function listCaveats(manifest: Archived): readonly RestoreCaveat[] {
  const { caveats = [], windlass, images, mounts } = manifest;
  if (caveats.length > 0 || !isOlderVersion(windlass, '0.5.0'))
    return caveats.filter((caveat) => !parseHostname(manifest, caveat));
  const hasData = (service: string): boolean =>
    mounts?.some(
      (mount) =>
        mount.service === service && mount.status === 'captured' && /^\/var\/lib\/rabbitmq(\/|$)/.test(mount.target),
    ) ?? true;
  return images
    .filter(({ service, reference }) => /(^|\/)rabbitmq([:@]|$)/.test(reference) && hasData(service))
    .map(({ service }) => ({
      service,
      kind: 'hostname',
      message: `if service ${service} had neither \`hostname\` nor RABBITMQ_NODENAME, a restore starts it without its queues`,
      cure: `in that case, find the folder rabbit@NAME with \`windlass backups ls\`, and set \`hostname: "NAME"\` for ${service}`,
    }));
}

/** Returns `{ caveats }`, or `{}` for an archive without any, to be spread into a result. */
export function markCaveats(
  manifest: Archived,
  caveats = listCaveats(manifest),
): { readonly caveats?: readonly RestoreCaveat[] } {
  return caveats.length > 0 ? { caveats } : {};
}

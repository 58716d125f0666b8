// Reads the host key that an SFTP server presents, so that `windlass setup` can show it. No login is sent.
import { SftpConnection } from '../../adapters/archive/sftp/sftp-connection.ts';
import { parseKnownHosts } from '../../adapters/archive/sftp/sftp-host-key.ts';
import { parseStoreLocation } from '../../core/archive/store-config.ts';
import { Fault, getErrorMessage } from '../../core/fault.ts';
import { computeSshFingerprint } from '../../core/trust/ssh/ssh-key.ts';
import { UsageError } from '../../core/usage-error.ts';

const DEADLINE_MS = 15_000;

/** Returns the key's fingerprint, or null if `knownHosts` has an entry for the server. */
export async function scanUnknownHost(url: string, knownHosts: string, signal: AbortSignal): Promise<string | null> {
  const place = parseStoreLocation({ kind: 'sftp', url, hostKey: '', password: '' }, 'offsite');
  if ('error' in place) throw new UsageError(place.error);
  if (place.kind !== 'sftp') throw new Error(`an SFTP address was parsed as a store of kind ${place.kind}`);
  const { host, port } = place;
  if (parseKnownHosts(knownHosts, host, port) !== null) return null;
  let presented: Uint8Array | undefined;
  // Refusing every key ends the connection before the login.
  const isKnown = (key: Uint8Array): boolean => {
    presented = key;
    return false;
  };
  const connection = new SftpConnection(
    { ...place, hostKeys: async () => ({ types: null, isKnown }), login: async () => ({}) },
    DEADLINE_MS,
  );
  const failure = await connection.request((_sftp, done) => done(null), signal).catch(getErrorMessage);
  await connection.close();
  if (presented === undefined)
    throw new Fault('SETUP_FAILED', `cannot read the host key of ${host}:${port}: ${failure}`);
  const fingerprint = computeSshFingerprint(presented);
  // The server has no valid entry, so any that appears without the markers is a revoked one.
  if (parseKnownHosts(knownHosts.replaceAll('@revoked', ''), host, port)?.isKnown(presented))
    throw new Fault('ARCHIVE_DENIED', `${host}:${port} presents the key ${fingerprint}, which known_hosts revokes`);
  return fingerprint;
}

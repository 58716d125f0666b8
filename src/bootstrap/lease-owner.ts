// Identifies this process as the owner of leases, and detects owners that have exited.
import { hostname } from 'node:os';
import { isAlive, ownIdentity } from '../adapters/process/identity.ts';

export const OWNER = `${hostname()}:${ownIdentity.pid}:${ownIdentity.born}`;

/** An owner is `host:pid:start-time`. Only the processes of this host can be checked. */
export function hasEnded(owner: string): boolean {
  const [host, pid, ...born] = owner.split(':');
  if (host !== hostname() || !/^\d+$/.test(pid ?? '')) return false;
  return !isAlive({ pid: Number(pid), born: born.join(':') });
}

/**
 * Reports whether the lease's owner is still running. Returns null unless the owner is a process of this host since its
 * last boot. The boot ID is compared because a new host may have the old host's name.
 */
export function isRunningHere(owner: string): boolean | null {
  const [host, , bootId] = owner.split(':');
  const isHere = host === hostname() && bootId !== '' && bootId === ownIdentity.born.split(':')[0];
  return isHere ? !hasEnded(owner) : null;
}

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

// Identifies a process by its PID and start time, because PIDs are reused.
import { readFileSync } from 'node:fs';

export interface ProcessIdentity {
  readonly pid: number;
  /** The boot ID and process start time, or an empty string on systems without /proc. */
  readonly born: string;
}

/** Returns null if the process does not exist. */
export function getProcessIdentity(pid: number): ProcessIdentity | null {
  const born = readStartTime(pid);
  if (born !== null) return { pid, born };
  try {
    process.kill(pid, 0);
    return { pid, born: '' };
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM' ? { pid, born: '' } : null;
  }
}

export const ownIdentity: ProcessIdentity = getProcessIdentity(process.pid) ?? { pid: process.pid, born: '' };

export function isAlive(identity: ProcessIdentity): boolean {
  return getProcessIdentity(identity.pid)?.born === identity.born;
}

/** Validates an identity from untrusted JSON. Returns null if it is malformed. */
export function parseIdentity(value: unknown): ProcessIdentity | null {
  if (typeof value !== 'object' || value === null || !('pid' in value) || !('born' in value)) return null;
  const { pid, born } = value;
  // kill(2) treats zero and negative PIDs as groups of processes.
  if (typeof pid !== 'number' || !Number.isInteger(pid) || pid < 1 || typeof born !== 'string') return null;
  return { pid, born };
}

function readStartTime(pid: number): string | null {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'latin1');
    // The command name in parentheses can contain any character, so count fields from the last parenthesis.
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    if (fields[0] === 'Z') return null;
    return `${readFileSync('/proc/sys/kernel/random/boot_id', 'latin1').trim()}:${fields[19]}`;
  } catch {
    return null;
  }
}

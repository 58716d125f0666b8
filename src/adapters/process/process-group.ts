// Terminates a child together with its descendants, and kills all remaining children when Windlass exits normally.

const activeGroups = new Set<number>();
let hasExitHandler = false;

/** Registers a process group to be killed when this process exits. */
export function adoptGroup(pid: number): void {
  activeGroups.add(pid);
  if (hasExitHandler) return;
  hasExitHandler = true;
  process.on('exit', () => {
    for (const group of activeGroups) signalGroup(group, 'SIGKILL');
  });
}

export function releaseGroup(pid: number): void {
  activeGroups.delete(pid);
}

/** Returns false if the group has no processes left. */
export function signalGroup(pid: number, signal: NodeJS.Signals | 0): boolean {
  try {
    process.kill(-pid, signal);
    return true;
  } catch {
    return false;
  }
}

const POLL_MS = 20;

/** Sends SIGTERM, then SIGKILL after `graceMs`. Resolves when the group is empty or was killed. */
export async function terminateGroup(pid: number, graceMs: number): Promise<void> {
  if (!signalGroup(pid, 'SIGTERM')) return;
  // A stopped process does not handle SIGTERM until it is continued.
  signalGroup(pid, 'SIGCONT');
  const deadlineMs = Date.now() + graceMs;
  while (Date.now() < deadlineMs) {
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    if (!signalGroup(pid, 0)) return;
  }
  signalGroup(pid, 'SIGKILL');
}

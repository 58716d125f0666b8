// Removes the keep tags of a temporary controller. They would otherwise pile up on the shared test images and hold its old
// images, and each one makes the containerd store slower to list.
import { execFileSync, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { getKeepTagPrefix } from '../../src/core/images/keep-tags.ts';

/** Call this after the controller's containers are removed, and before its state directory is. */
export function removeKeepTags(stateDir: string): void {
  const salt = readSalt(stateDir);
  if (salt === null) return;
  const list = ['images', '--format', '{{.Repository}}:{{.Tag}}', `${getKeepTagPrefix(salt)}*`];
  const tags = execFileSync('docker', list, { encoding: 'utf8' }).split('\n').filter(Boolean);
  // The engine may refuse an image that another test is using or removing.
  if (tags.length > 0) spawnSync('docker', ['rmi', '--force', ...tags]);
}

/** Returns null if there is no state, or a test has left it damaged or half created. */
function readSalt(stateDir: string): string | null {
  let database: DatabaseSync | undefined;
  try {
    database = new DatabaseSync(join(stateDir, 'windlass.db'), { readOnly: true, timeout: 10_000 });
    const body = database.prepare("SELECT body FROM named_values WHERE key = 'salt'").get()?.['body'];
    return typeof body === 'string' ? JSON.parse(body) : null;
  } catch {
    return null;
  } finally {
    database?.close();
  }
}

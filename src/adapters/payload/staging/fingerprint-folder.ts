// Hashes the inode metadata of a folder on this host, which shows without reading a file that nothing was written.
import { createHash } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import type { PayloadFingerprint } from '../../../ports/payloads.ts';
import { buildTarCreateArguments } from '../tar-command.ts';
import { scanTree } from './scan-tree.ts';
import { isReliable } from './stage-folder.ts';
import type { StagedTarOptions } from './staged-tar.ts';
import { awaitWriteBarrier } from './write-barrier.ts';

/** After a power cut a file may have its new content but its old ctime, and a disk can be edited while the host is off. */
const BOOT_ID = '/proc/sys/kernel/random/boot_id';

/** Returns null if timestamps prove nothing here, or if the tar is smaller than `minBytes`. Throws like `scanTree`. */
export async function fingerprintFolder(
  options: StagedTarOptions,
  minBytes: number,
  signal: AbortSignal,
): Promise<PayloadFingerprint | null> {
  const { root, exclude } = options;
  if (!(await isReliable(root, options))) return null;
  const { entries, device, tarBytes, newestChangeMs } = await scanTree(root, exclude, signal);
  // After the clock was set back, a later write could get a ctime that its file already has.
  if (tarBytes < minBytes || newestChangeMs > Date.now()) return null;
  // The user decides which extended attributes tar can see. Its arguments include the path and the excludes.
  const context = [
    await readFile(BOOT_ID, 'utf8'),
    `${device}`,
    process.getuid?.(),
    buildTarCreateArguments(root, exclude),
  ];
  const hash = createHash('sha256').update(JSON.stringify(context));
  for (const { name, version } of entries.values()) hash.update(`\0${name}\0${version}`, 'latin1');
  return {
    digest: hash.digest('hex'),
    sizeBytes: tarBytes,
    awaitBarrier: () =>
      awaitWriteBarrier(options, newestChangeMs, signal).then(
        () => true,
        () => false,
      ),
  };
}

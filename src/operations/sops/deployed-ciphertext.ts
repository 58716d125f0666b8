// Finds services that already run with encrypted mounts. They may decrypt for themselves, and an upgrade must not recreate them.
import { digestContent } from '../../core/render/content-digests.ts';
import type { DesiredService } from '../../core/state/desired.ts';
import type { Resolution } from '../resolve/resolution.ts';
import { findEncrypted, type MountedCiphertext, needsDecryption } from './find-encrypted.ts';

/** Returns one of the encrypted files that the deployed service sees; null if there is none or its mounted content changed. */
export async function findDeployedCiphertext(
  resolution: Resolution,
  service: DesiredService,
): Promise<MountedCiphertext | null> {
  const { deps, stack, treeDir } = resolution;
  const decrypted = deps.store.applied(stack.name)?.desired.decrypted ?? [];
  if (service.mounts.some(({ source }) => decrypted.some(({ path }) => path === source.replaceAll('$$', '$'))))
    return null;
  let found: MountedCiphertext | null = null;
  for (const { source, digest } of service.mounts) {
    const current = digestContent({ treeDir, files: stack.files, salt: '' }, source);
    const file = current === null ? undefined : (await findEncrypted(resolution, source)).find(needsDecryption);
    if (file && current !== digest) return null;
    found ??= file ?? null;
  }
  return found;
}

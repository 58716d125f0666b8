// Creates files in the working tree of a checkout. Under sudo, they and their new folders belong to its owner.
import { lchown, mkdir, open } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { CheckoutOwner } from './run-git.ts';

/** Fails with EEXIST if the path exists, so it never writes through a link. */
export async function createFile(path: string, bytes: Uint8Array, owner: CheckoutOwner | undefined): Promise<void> {
  const outermost = await mkdir(dirname(path), { recursive: true });
  if (owner && outermost !== undefined)
    for (let folder = dirname(path); folder.length >= outermost.length; folder = dirname(folder))
      await lchown(folder, owner.uid, owner.gid);
  const file = await open(path, 'wx');
  try {
    // A network file system may already have given the file to the checkout's owner, and may refuse a chown.
    if (owner && (await file.stat()).uid !== owner.uid) await file.chown(owner.uid, owner.gid);
    await file.writeFile(bytes);
  } finally {
    await file.close();
  }
}

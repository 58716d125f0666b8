// Removes the ACLs of a folder that is about to be filled. Every entry would inherit them, and would so be open to users
// who could not read the original.
import type { TarEntry } from '../../core/archive/tar-listing.ts';
import { encodePaxHeader, encodeTarHeader, TAR_END_MARKER } from '../../core/archive/tar-writer.ts';
import { fingerprintTar } from './tar-comparison.ts';
import { type PayloadLocation, type PayloadTransport, READ_ALL } from './transports/transport.ts';

/** A version number without entries, which the kernel takes as the removal of the ACL. */
const NO_ACL = Uint8Array.of(2, 0, 0, 0);

export async function removeInheritedAcl(
  transport: PayloadTransport,
  location: PayloadLocation,
  signal: AbortSignal,
): Promise<void> {
  if (transport.fidelity !== 'exact') return;
  const entries: TarEntry[] = [];
  const reading = transport.read(location, { ...READ_ALL, exclude: ['*'], signal });
  await fingerprintTar(reading, undefined, (entry) => void entries.push(entry));
  const [root] = entries;
  const names = root?.attributes.map(([name]) => name).filter((name) => name.startsWith('xattr.system.posix_acl_'));
  if (!root || !names?.length) return;
  const { mode, uid, gid } = root;
  const records = Object.fromEntries(names.map((name) => [`SCHILY.${name}`, NO_ACL]));
  async function* encode(): AsyncGenerator<Buffer> {
    yield encodePaxHeader('.', { ...records, uid: Buffer.from(`${uid}`), gid: Buffer.from(`${gid}`) });
    yield encodeTarHeader('./', 0, '5', mode);
    yield TAR_END_MARKER;
  }
  await transport.write(location, encode(), { signal, root: null, needsAdmin: false });
}

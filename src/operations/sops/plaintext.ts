// Keeps the plaintext of a stack's mounted SOPS files on disk. It is beside the stack's tree and not in it, so that
// archives, build contexts and other mounts only ever see ciphertext.
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { Fault } from '../../core/fault.ts';
import type { DecryptedFile, Desired } from '../../core/state/desired.ts';
import type { DecryptedFiles } from '../../state/records/files.ts';
import type { Dependencies } from '../dependencies.ts';

export const MAX_ENCRYPTED_BYTES = 8 * 1024 * 1024;

const readWritten = ({ state }: Dependencies, stack: string): DecryptedFiles =>
  state.stack.decryptedFiles.get(stack) ?? {};

export const getDecryptedDir = (stateDir: string, stack: string): string =>
  join(stateDir, 'stacks', stack, 'decrypted');

export const digestCiphertext = (bytes: Uint8Array, executable: boolean): string =>
  createHash('sha256').update(`${executable}\0`).update(bytes).digest('hex');

export async function decryptFile(
  { providers }: Dependencies,
  name: string,
  bytes: Uint8Array,
  onSecret?: (value: string, pointer: string) => void,
): Promise<Uint8Array> {
  if (!providers?.sopsFiles) throw new Fault('SECRET_REFUSED', `cannot decrypt ${name}: SOPS is not available here`);
  return providers.sopsFiles.decrypt(name, bytes, onSecret);
}

/** Plaintext files that were deleted or edited since they were written. This costs one `lstat` per file and needs no key. */
export async function findDamagedPlaintext(
  deps: Dependencies,
  { stack, decrypted }: Desired,
): Promise<readonly string[]> {
  if (!decrypted) return [];
  const written = readWritten(deps, stack);
  const damaged: string[] = [];
  for (const { path } of decrypted)
    if (
      written[path] &&
      written[path].fingerprint !== (await deps.plaintextFiles.fingerprint(path, written[path].fingerprint))
    )
      damaged.push(path);
  return damaged;
}

export async function isPlaintextCurrent(deps: Dependencies, desired: Desired): Promise<boolean> {
  const { stack, decrypted = [] } = desired;
  const written = readWritten(deps, stack);
  return (
    Object.keys(written).length === decrypted.length &&
    decrypted.every(({ path, digest }) => written[path]?.digest === digest) &&
    (await findDamagedPlaintext(deps, desired)).length === 0
  );
}

/** Writes the files that are missing or outdated, and removes those that are no longer mounted. */
export async function writePlaintext(deps: Dependencies, desired: Desired): Promise<void> {
  const { plaintextFiles, settings, state } = deps;
  const { stack, decrypted } = desired;
  if (!decrypted) return removePlaintext(deps, stack);
  const before = readWritten(deps, stack);
  const damaged = await findDamagedPlaintext(deps, desired);
  // Decrypt everything first, so that a missing key leaves the directory as it is.
  const contents = new Map<string, Uint8Array>();
  for (const file of decrypted)
    if (before[file.path]?.digest !== file.digest || damaged.includes(file.path))
      contents.set(file.path, await decryptFile(deps, file.name, await readCiphertext(deps, file)));

  const directory = getDecryptedDir(settings.stateDir, stack);
  await plaintextFiles.prune(
    directory,
    decrypted.map(({ path }) => path),
  );
  const mounts = desired.services.flatMap((service) => service.mounts);
  const written: DecryptedFiles = {};
  for (const { path, digest, executable } of decrypted) {
    const content = contents.get(path);
    const inPlace = mounts.some(
      ({ source, onChange }) => source === path && ['signal', 'ignore'].includes(onChange.kind),
    );
    if (content) await plaintextFiles.write(directory, { path, content, executable, inPlace });
    written[path] = { digest, fingerprint: await plaintextFiles.fingerprint(path) };
  }
  state.stack.decryptedFiles.put(stack, written);
}

export async function removePlaintext({ plaintextFiles, settings, state }: Dependencies, stack: string): Promise<void> {
  await plaintextFiles.prune(getDecryptedDir(settings.stateDir, stack), []);
  if (state.stack.decryptedFiles.get(stack) !== null) state.stack.decryptedFiles.delete(stack);
}

async function readCiphertext({ source, hostFiles }: Dependencies, file: DecryptedFile): Promise<Uint8Array> {
  if (file.oid !== null) return source.blob(file.oid, MAX_ENCRYPTED_BYTES);
  const bytes = await hostFiles.read(file.source, MAX_ENCRYPTED_BYTES);
  if (digestCiphertext(bytes, file.executable) !== file.digest)
    throw new Fault('PLAN_STALE', `${file.source} changed during the deploy`, { data: { path: file.source } });
  return bytes;
}

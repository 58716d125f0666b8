// Resolves `ref+sops://path#key` from a SOPS file at the evaluated commit. It supports only age keys and needs no sops
// binary.
import { isUtf8 } from 'node:buffer';
import { Fault } from '../../core/fault.ts';
import type { FingerprintingSecretProvider } from '../../ports/secret-providers.ts';
import { decryptSops } from './sops-decrypt.ts';
import { escapeStep } from './sops-document.ts';
import type { DecryptedSops } from './sops-file.ts';
import type { SopsKeysInput } from './sops-keys.ts';

const MAX_FILE_BYTES = 1024 * 1024;
/** How many decrypted files are cached in memory, keyed by git object ID. */
const MAX_CACHED_FILES = 32;

export interface SopsSecretsInput extends SopsKeysInput {
  blob(oid: string, maxBytes: number): Promise<Uint8Array>;
}

export function createSopsSecretProvider(input: SopsSecretsInput): FingerprintingSecretProvider {
  const cache = new Map<string, DecryptedSops['values']>();

  const decryptValues = async (path: string, oid: string): Promise<DecryptedSops['values']> => {
    const cached = cache.get(oid);
    if (cached) return cached;
    const { values } = await decryptSops(input, path, await input.blob(oid, MAX_FILE_BYTES));
    cache.set(oid, values);
    const [oldest] = cache.keys();
    if (cache.size > MAX_CACHED_FILES && oldest !== undefined) cache.delete(oldest);
    return values;
  };

  const parseRef = (ref: string): { readonly path: string; readonly pointer: string } => {
    const hashIndex = ref.indexOf('#');
    const [path, key] = hashIndex < 0 ? [ref, ''] : [ref.slice(0, hashIndex), ref.slice(hashIndex + 1)];
    if (path === '' || key === '')
      throw new Fault(
        'SECRET_REFUSED',
        `ref+sops://${ref.slice(0, 200)} needs a path and a key: write ref+sops://PATH#KEY, or PATH#/a/b for a nested key`,
      );
    return { path, pointer: key.startsWith('/') ? key : `/${escapeStep(key)}` };
  };

  return {
    async mark(ref, tree) {
      const { path, pointer } = parseRef(ref);
      const entry = tree.entries.find((candidate) => candidate.path === path);
      return entry ? `${entry.oid}#${pointer}` : null;
    },
    async read(ref, tree) {
      const { path, pointer } = parseRef(ref);
      const entry = tree.entries.find((candidate) => candidate.path === path);
      if (!entry) return null;
      if (entry.mode === '120000' || entry.mode === '160000')
        throw new Fault('SECRET_REFUSED', `the SOPS file ${path} is a symlink or submodule, not a regular file`, {
          data: { path },
        });
      const values = await decryptValues(path, entry.oid);
      const value = values.get(pointer);
      if (value === undefined)
        throw new Fault('SECRET_MISSING', `the SOPS file ${path} has no value at ${pointer}`, {
          data: { path, known: [...values.keys()].slice(0, 20) },
        });
      if (value === null)
        throw new Fault('SECRET_REFUSED', `${pointer} of the SOPS file ${path} is not encrypted: encrypt it first`, {
          data: { path },
        });
      if (value.length === 0)
        throw new Fault('SECRET_REFUSED', `${pointer} of the SOPS file ${path} is empty`, { data: { path } });
      if (!isUtf8(value))
        throw new Fault('SECRET_REFUSED', `${pointer} of the SOPS file ${path} is not UTF-8 text`, { data: { path } });
      input.redactor.add(value.toString());
      return value.toString();
    },
  };
}

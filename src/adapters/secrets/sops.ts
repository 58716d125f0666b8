// `ref+sops://path#key`: a value of a SOPS file in the repository, at the commit that is judged. Needs no program; opens with age keys only.
import { isUtf8 } from 'node:buffer';
import { Fault } from '../../core/fault.ts';
import type { SecretProvider } from '../../ports/secret-providers.ts';
import { decryptSops } from './sops-decrypt.ts';
import { escapeStep } from './sops-document.ts';
import type { DecryptedSops } from './sops-file.ts';
import type { SopsKeysInput } from './sops-keys.ts';

const MAX_FILE_BYTES = 1024 * 1024;
/** Opened files kept in memory, by object id. */
const FILES_KEPT = 32;

export interface SopsSecretsInput extends SopsKeysInput {
  blob(oid: string, maxBytes: number): Promise<Uint8Array>;
}

export function sopsSecrets(input: SopsSecretsInput): SecretProvider {
  const opened = new Map<string, DecryptedSops['values']>();

  const valuesOf = async (path: string, oid: string): Promise<DecryptedSops['values']> => {
    const known = opened.get(oid);
    if (known) return known;
    const { values } = await decryptSops(input, path, await input.blob(oid, MAX_FILE_BYTES));
    opened.set(oid, values);
    const [oldest] = opened.keys();
    if (opened.size > FILES_KEPT && oldest !== undefined) opened.delete(oldest);
    return values;
  };

  const split = (ref: string): { readonly path: string; readonly pointer: string } => {
    const at = ref.indexOf('#');
    const [path, key] = at < 0 ? [ref, ''] : [ref.slice(0, at), ref.slice(at + 1)];
    if (path === '' || key === '')
      throw new Fault(
        'SECRET_REFUSED',
        `ref+sops://${ref.slice(0, 200)} names no value: write ref+sops://PATH#KEY, or #/a/b for a nested one`,
      );
    return { path, pointer: key.startsWith('/') ? key : `/${escapeStep(key)}` };
  };

  return {
    async mark(ref, at) {
      const { path, pointer } = split(ref);
      const entry = at.entries.find((one) => one.path === path);
      return entry ? `${entry.oid}#${pointer}` : null;
    },
    async read(ref, at) {
      const { path, pointer } = split(ref);
      const entry = at.entries.find((one) => one.path === path);
      if (!entry) return null;
      if (entry.mode === '120000' || entry.mode === '160000')
        throw new Fault('SECRET_REFUSED', `the SOPS file ${path} is no regular file of the repository`, {
          data: { path },
        });
      const values = await valuesOf(path, entry.oid);
      const value = values.get(pointer);
      if (value === undefined)
        throw new Fault('SECRET_MISSING', `the SOPS file ${path} holds no value ${pointer}`, {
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

// Finds the age keys for SOPS files: where sops looks for them, and the vault's. They are read on each use, so a key that is
// added later needs no restart.

import { Fault } from '../../core/fault.ts';
import { findDefaultSopsKeyFile } from '../../core/self-backup/variables.ts';
import { readSmallFile } from '../files/small-file.ts';
import { deriveAgeRecipient } from '../vault/age.ts';

const MAX_KEY_FILE_BYTES = 1024 * 1024;

export interface SopsKeysInput {
  readonly env: Readonly<Record<string, string | undefined>>;
  /** The vault's key; null when it has none yet. */
  identity(): string | null | Promise<string | null>;
  readonly redactor: { add(value: string): void };
}

export interface SopsKeys {
  /** Identities by their recipient. */
  readonly identities: ReadonlyMap<string, string>;
  /** Sources that could not be used. They matter only when no other key decrypts a file. */
  readonly problems: readonly string[];
}

export async function loadSopsKeys({ env, identity, redactor }: SopsKeysInput): Promise<SopsKeys> {
  const identities = new Map<string, string>();
  const problems: string[] = [];
  const readKeyFile = (path: string, isOptional: boolean): Promise<string> =>
    readSmallFile(path, MAX_KEY_FILE_BYTES, (reason, code) => {
      if (!isOptional || code !== 'ENOENT') problems.push(`the key file ${path} ${reason}`);
      return new Error(reason);
    }).catch(() => '');

  const sources = new Map([['SOPS_AGE_KEY', env['SOPS_AGE_KEY'] ?? '']]);
  const keyFile = env['SOPS_AGE_KEY_FILE'];
  if (keyFile?.includes('AGE-SECRET-KEY-')) problems.push('SOPS_AGE_KEY_FILE holds a key instead of a path');
  else if (keyFile) sources.set(keyFile, await readKeyFile(keyFile, false));
  const defaultFile = findDefaultSopsKeyFile(env, process.platform === 'darwin');
  if (defaultFile) sources.set(defaultFile, await readKeyFile(defaultFile, true));
  try {
    sources.set("the vault's key", (await identity()) ?? '');
  } catch (error) {
    if (!(error instanceof Fault)) throw error;
    problems.push(error.message);
  }

  for (const [source, text] of sources) {
    let invalidLine: number | undefined;
    for (const [index, line] of text.split('\n').entries())
      for (const key of line.replace(/#.*/, '').match(/\S+/g) ?? []) {
        if (key.startsWith('AGE-SECRET-KEY-')) redactor.add(key);
        const recipient = await deriveAgeRecipient(key).catch(() => null);
        if (recipient === null) invalidLine ??= index + 1;
        else identities.set(recipient, key);
      }
    if (invalidLine) problems.push(`line ${invalidLine} of ${source} is not an age key (AGE-SECRET-KEY-...)`);
  }
  return { identities, problems };
}

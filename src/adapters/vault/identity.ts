// Loads the controller's age key from a file or the environment. Only `readOrCreate` generates one.
import { join } from 'node:path';
import { Fault } from '../../core/fault.ts';
import { createPrivateFile, loadPrivateFile, type PrivateFileFaultFactory } from '../files/private-file.ts';

export interface AgeIdentityOptions {
  /** The state directory, in which `age.key` is created when it is first needed. */
  readonly directory: string;
  /** A key file to use instead of `age.key`. It is never created automatically. */
  readonly file?: string | undefined;
  /** The value of `WINDLASS_AGE_KEY`, which takes precedence over any file. */
  readonly key?: string | undefined;
  readonly redactor: { add(value: string): void };
}

export interface AgeIdentitySource {
  /** The path or variable that the key comes from, for messages. */
  readonly source: string;
  /** Returns null if there is no key yet. Throws FILES_FAILED if the file is insecure or unreadable. */
  read(): Promise<string | null>;
  /** Works like `read`, but also throws FILES_FAILED if an explicitly configured file is missing. */
  readConfigured(): Promise<string | null>;
  readOrCreate(): Promise<string>;
  /** Parses a key that the operator supplied. Errors never quote it. */
  parse(text: string): string;
}

export function openAgeIdentity({ directory, file, key, redactor }: AgeIdentityOptions): AgeIdentitySource {
  const path = file ?? join(directory, 'age.key');
  const from = key === undefined ? path : 'WINDLASS_AGE_KEY';
  const registerSecret = (identity: string): string => {
    redactor.add(identity);
    return identity;
  };
  const read = async (): Promise<string | null> => {
    const identity = key === undefined ? await readKeyFile(path) : parseIdentity(key, from);
    return identity === null ? null : registerSecret(identity);
  };
  const readOrNone = async (): Promise<string | null> => {
    const existing = await read();
    if (existing === null && file !== undefined)
      throw new Fault(
        'FILES_FAILED',
        `the vault's key ${path} does not exist; create it with \`age-keygen -o ${path}\``,
        {
          data: { path },
        },
      );
    return existing;
  };
  return {
    source: from,
    read,
    readConfigured: readOrNone,
    async readOrCreate() {
      const existing = await readOrNone();
      if (existing !== null) return existing;
      const age = await import('age-encryption');
      const generated = registerSecret(await age.generateX25519Identity());
      if (createKeyFile(path, generated, await age.identityToRecipient(generated))) return generated;
      const concurrent = await read();
      if (concurrent === null)
        throw new Fault('FILES_FAILED', `the vault's key ${path} disappeared after it was created`, { data: { path } });
      return concurrent;
    },
    parse: (text) => registerSecret(parseIdentity(text, 'the given key')),
  };
}

/** Returns null if the file does not exist. Throws FILES_FAILED if it is insecure or unreadable. */
async function readKeyFile(path: string): Promise<string | null> {
  const text = await loadPrivateFile(path, keyFaultFactory(path));
  return text === null ? null : parseIdentity(text, path);
}

/** Returns false, and leaves the file unchanged, if another process created it first. */
const createKeyFile = (path: string, identity: string, recipient: string): boolean =>
  createPrivateFile(path, `# public key: ${recipient}\n${identity}\n`, keyFaultFactory(path));

/** Extracts the identity from the text of a key file or of `WINDLASS_AGE_KEY`. Errors never quote the text. */
function parseIdentity(text: string, source: string): string {
  const lines = text.split(/\r?\n/).map((line) => line.trim());
  const identities = lines.filter((line) => line !== '' && !line.startsWith('#'));
  const identity = identities[0];
  if (identity === undefined || identities.length > 1 || !/^AGE-SECRET-KEY-1[0-9A-Z]{58}$/.test(identity))
    throw keyFaultFactory(source)('must contain exactly one age identity (AGE-SECRET-KEY-1…)');
  return identity;
}

const keyFaultFactory =
  (path: string): PrivateFileFaultFactory =>
  (problem, cause) =>
    new Fault('FILES_FAILED', `the vault's key ${path} ${problem}`, { data: { path }, cause });

// Reads and creates the private file that holds the controller's age key.
import { Fault } from '../../core/fault.ts';
import { createPrivateFile, type PrivateFileFaultFactory, readPrivateFile } from '../files/private-file.ts';

/** Returns null if the file does not exist. Throws FILES_FAILED if it is insecure or unreadable. */
export function readKeyFile(path: string): string | null {
  const text = readPrivateFile(path, keyFaultFactory(path));
  return text === null ? null : parseIdentity(text, path);
}

/** Returns false, and leaves the file unchanged, if another process created it first. */
export const createKeyFile = (path: string, identity: string, recipient: string): boolean =>
  createPrivateFile(path, `# public key: ${recipient}\n${identity}\n`, keyFaultFactory(path));

/** Extracts the identity from the text of a key file or of `WINDLASS_AGE_KEY`. Errors never quote the text. */
export function parseIdentity(text: string, source: string): string {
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

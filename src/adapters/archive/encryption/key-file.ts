// The format of an encrypted store's key files. Decrypted, each is an identity file that `age -d -i` accepts.
import { createHash, createHmac } from 'node:crypto';

const FIRST_LINE = '# windlass store keys v1';
const FORMAT = new RegExp(
  `^${FIRST_LINE}\n# names: ([0-9a-f]{64})\n# recipients: ([0-9a-z ]+)\n# author: ([0-9a-f]{64})\n((?:AGE-SECRET-KEY-1[0-9A-Z]{58}\n)+)$`,
);

export interface KeyFile {
  /** The key that encrypts object names, in hex. All key files of a store have the same. */
  readonly nameKey: string;
  /** The sorted recipients that can decrypt this file. */
  readonly recipients: readonly string[];
  /** The store key to which the file's author encrypts new objects. */
  readonly currentKey: string;
  /** The store's other keys, which decrypt older objects and those of other controllers. */
  readonly otherKeys: readonly string[];
}

export interface OpenedKeyFile extends KeyFile {
  /** Whether this controller wrote the file. Knowing a recipient is enough to forge any other key file. */
  readonly isOwn: boolean;
}

export function formatKeyFile(file: KeyFile, controllerKey: string): string {
  const lines = [
    FIRST_LINE,
    `# names: ${file.nameKey}`,
    `# recipients: ${file.recipients.join(' ')}`,
    `# author: ${computeAuthorTag(file, controllerKey)}`,
    file.currentKey,
    ...file.otherKeys,
  ];
  return `${lines.join('\n')}\n`;
}

/** Returns null if the text is not a key file. */
export function parseKeyFile(text: string, controllerKey: string): OpenedKeyFile | null {
  const [, nameKey, recipients, author, keys] = FORMAT.exec(text) ?? [];
  if (nameKey === undefined || recipients === undefined || keys === undefined) return null;
  const [currentKey = '', ...otherKeys] = keys.trimEnd().split('\n');
  const file = { nameKey, recipients: recipients.split(' '), currentKey, otherKeys };
  return { ...file, isOwn: author === computeAuthorTag(file, controllerKey) };
}

export const listStoreKeys = (file: KeyFile): readonly string[] => [file.currentKey, ...file.otherKeys];

/** A key file's name starts with the ID of its current key, so that a client can tell which keys it lacks. */
export const computeStoreKeyId = (storeKey: string): string =>
  createHash('sha256').update(storeKey).digest('hex').slice(0, 16);

/**
 * Derives the key that encrypts object names. It is not random, so that processes that share a controller key and
 * create a store at the same time arrive at the same name key.
 */
export const deriveNameKey = (controllerKey: string): string =>
  createHmac('sha256', controllerKey).update('windlass store names v1').digest('hex');

const computeAuthorTag = ({ nameKey, recipients, currentKey }: KeyFile, controllerKey: string): string =>
  createHmac('sha256', controllerKey)
    .update([FIRST_LINE, nameKey, recipients.join(' '), currentKey].join('\n'))
    .digest('hex');

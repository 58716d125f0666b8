// Decrypts a SOPS file with its data key, without the sops program. The MAC over all values is verified before any of them
// is returned. Format: getsops/sops, aes/cipher.go and sops.go.
import { isUtf8 } from 'node:buffer';
import { createDecipheriv, createHash, timingSafeEqual } from 'node:crypto';
import { isMap } from '../../core/json.ts';
import { detectSopsFormat, SOPS_VALUE_PREFIX } from '../../core/spec/encrypted-file.ts';
import { MAX_VALUES, type SopsComment, type SopsDocument, SopsError, type Span } from './sops-document.ts';
import { parseSopsDotenv, parseSopsIni } from './sops-lines.ts';
import { parseSopsTree } from './sops-tree.ts';

export interface SealedKey {
  readonly recipient: string;
  /** The data key in an armored age file. */
  readonly sealed: string;
}

export interface DecryptedSops {
  /** What `sops -d` prints. */
  readonly content: Uint8Array;
  /**
   * Maps JSON pointers to plaintext, or to null for unencrypted values. If documents share a pointer, the first wins.
   */
  readonly values: ReadonlyMap<string, Buffer | null>;
}

export interface SopsFile {
  readonly keys: readonly SealedKey[];
  /** Throws SopsError when the key or the MAC is wrong. */
  decrypt(dataKey: Uint8Array): DecryptedSops;
}

interface Replacement extends Span {
  readonly text: string;
}

const MAX_FILE_MIB = 8;
const MAX_KEYS = 100;
/** `sha256("sops")`, which starts the MAC of files with `mac_only_encrypted`. */
const ONLY_ENCRYPTED = Buffer.from('8a3fd2ad54ce66527b1034f3d147be0b0b975b3bf44f72c6fdadec8176f27d69', 'hex');
const ENCRYPTED_VALUE =
  /^ENC\[AES256_GCM,data:([A-Za-z0-9+/]*={0,2}),iv:([A-Za-z0-9+/]+={0,2}),tag:([A-Za-z0-9+/]+={0,2}),type:([a-z0-9]+)\]$/;
const STRING_TYPES = ['str', 'bytes'];
const VALUE_TYPES = [...STRING_TYPES, 'bool', 'int', 'int64', 'float', 'time'];

export function readSops(path: string, bytes: Uint8Array): SopsFile {
  if (bytes.length > MAX_FILE_MIB * 2 ** 20) throw new SopsError(`it is larger than ${MAX_FILE_MIB} MiB`);
  if (!isUtf8(bytes)) throw new SopsError('it is not UTF-8 text');
  const text = new TextDecoder().decode(bytes);
  const format = detectSopsFormat(path, bytes);
  const parse = format === 'dotenv' ? parseSopsDotenv : format === 'ini' ? parseSopsIni : parseSopsTree;
  const document = parse(text);
  if (document.values.length + document.comments.length > MAX_VALUES)
    throw new SopsError(`it has more than ${MAX_VALUES} values`);
  const { metadata } = document;
  if (!isMap(metadata)) throw new SopsError('it has no `sops` section, so it is not encrypted');
  const { mac, lastmodified } = metadata;
  if (typeof mac !== 'string' || typeof lastmodified !== 'string') throw new SopsError('it has no MAC');

  return {
    keys: listAgeKeys(metadata),
    decrypt(dataKey) {
      const { values, replacements, digest } = decryptValues(
        document,
        dataKey,
        metadata['mac_only_encrypted'] === true,
      );
      const expected = decryptValue(mac, dataKey, lastmodified)?.plaintext;
      if (!expected) throw new SopsError('the MAC cannot be decrypted: the file was changed without sops');
      if (expected.length !== digest.length || !timingSafeEqual(expected, digest))
        throw new SopsError('its MAC does not match its values: it was changed without sops');
      if (format === 'binary')
        return { values, content: values.get('/data') ?? Buffer.from(document.values[0]?.stored ?? '') };
      const plaintext = replaceSpans(text, [
        ...replacements,
        ...document.comments.flatMap((comment) => decryptComment(comment, dataKey)),
        ...document.metadataSpans.map((span) => ({ ...span, text: '' })),
      ]);
      if ([...values.values()].some((value) => value !== null && !isUtf8(value)))
        throw new SopsError('one of its values is not UTF-8 text; encrypt it as a binary file');
      return { values, content: Buffer.from(plaintext) };
    },
  };
}

function listAgeKeys(metadata: Readonly<Record<string, unknown>>): readonly SealedKey[] {
  const groups: readonly unknown[] = Array.isArray(metadata['key_groups']) ? metadata['key_groups'] : [];
  if (groups.length > 1) throw new SopsError('its key is split over several key groups, which is not supported');
  const entries = (isMap(groups[0]) ? groups[0] : metadata)['age'];
  if (!Array.isArray(entries) || entries.length === 0)
    throw new SopsError('it is not encrypted to any age recipient (PGP and key services are not supported)');
  return entries.slice(0, MAX_KEYS).map((entry: unknown) => {
    if (!isMap(entry) || typeof entry['enc'] !== 'string') throw new SopsError('its list of age recipients is damaged');
    return { recipient: String(entry['recipient'] ?? ''), sealed: entry['enc'] };
  });
}

function decryptValues(
  document: SopsDocument,
  dataKey: Uint8Array,
  macOnlyEncrypted: boolean,
): { values: DecryptedSops['values']; replacements: readonly Replacement[]; digest: Buffer } {
  const hash = createHash('sha512');
  if (macOnlyEncrypted) hash.update(ONLY_ENCRYPTED);
  const values = new Map<string, Buffer | null>();
  const replacements: Replacement[] = [];
  for (const { start, end, path, pointer, stored, quote } of document.values) {
    let value: Buffer | null = null;
    if (stored.startsWith(SOPS_VALUE_PREFIX)) {
      const decrypted = decryptValue(stored, dataKey, `${path.join(':')}:`);
      if (!decrypted) throw new SopsError(`${pointer} cannot be decrypted: it was moved or changed without sops`);
      const { type, plaintext } = decrypted;
      if (!VALUE_TYPES.includes(type)) throw new SopsError(`${pointer} is of the unknown type ${type}`);
      const isTrue = /^(1|t|true)$/i.test(plaintext.toString());
      hash.update(type === 'bool' ? (isTrue ? 'True' : 'False') : plaintext);
      value = type === 'bool' ? Buffer.from(String(isTrue)) : plaintext;
      // The type is not authenticated, so only a simple word is ever written without quoting.
      const isLiteral = !STRING_TYPES.includes(type) && /^[\w.:+-]+$/.test(value.toString());
      replacements.push({ start, end, text: isLiteral ? value.toString() : quote(value.toString()) });
    } else if (!macOnlyEncrypted) hash.update(stored);
    if (!values.has(pointer)) values.set(pointer, value);
  }
  return { values, replacements, digest: Buffer.from(hash.digest('hex').toUpperCase()) };
}

/** Like sops, this leaves a comment as it is when it cannot be decrypted. */
function decryptComment(
  { start, end, stored, neighbours, quote }: SopsComment,
  dataKey: Uint8Array,
): readonly Replacement[] {
  for (const path of neighbours)
    for (let length = path.length; length >= 0; length--) {
      const decrypted = decryptValue(stored, dataKey, `${path.slice(0, length).join(':')}:`);
      if (decrypted) return [{ start, end, text: quote(decrypted.plaintext.toString()) }];
    }
  return [{ start, end, text: quote(stored) }];
}

/** Returns null if the value is malformed or fails authentication. */
function decryptValue(
  stored: string,
  dataKey: Uint8Array,
  additionalData: string,
): { readonly plaintext: Buffer; readonly type: string } | null {
  const [, data = '', iv = '', tag = '', type] = ENCRYPTED_VALUE.exec(stored) ?? [];
  const nonce = Buffer.from(iv, 'base64');
  if (type === undefined || nonce.length < 12 || nonce.length > 64) return null;
  try {
    // The tag length is fixed because a shorter tag could be guessed.
    const decipher = createDecipheriv('aes-256-gcm', dataKey, nonce, { authTagLength: 16 });
    decipher.setAAD(Buffer.from(additionalData));
    decipher.setAuthTag(Buffer.from(tag, 'base64'));
    return { plaintext: Buffer.concat([decipher.update(data, 'base64'), decipher.final()]), type };
  } catch {
    return null;
  }
}

function replaceSpans(text: string, replacements: readonly Replacement[]): string {
  let result = '';
  let copied = 0;
  for (const replacement of replacements.toSorted((a, b) => a.start - b.start)) {
    result += text.slice(copied, replacement.start) + replacement.text;
    copied = Math.max(copied, replacement.end);
  }
  return result + text.slice(copied);
}

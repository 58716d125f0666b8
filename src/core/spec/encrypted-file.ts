// Recognizes encrypted files by their content. File names prove nothing: teams use `.enc.env`, `.sops.yaml`, or no marker at all.
import { Buffer } from 'node:buffer';

export type SopsFormat = 'dotenv' | 'yaml' | 'json' | 'ini' | 'binary';

/** `sops-without-metadata` has encrypted values, but lost the section that holds their key. */
export type Encryption = 'sops' | 'sops-without-metadata' | 'git-crypt' | 'ansible-vault';

export const SOPS_VALUE_PREFIX = 'ENC[AES256_GCM,';

const asBuffer = (bytes: Uint8Array): Buffer => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);

/** Null for anything but a SOPS file. As in sops, only the name tells a binary file from JSON with the single key `data`. */
export function detectSopsFormat(path: string, bytes: Uint8Array): SopsFormat | null {
  const buffer = asBuffer(bytes);
  if (!buffer.includes(SOPS_VALUE_PREFIX) || buffer.includes(0)) return null;
  const text = buffer.toString('utf8');
  // Markdown that quotes a SOPS file is not one.
  if (/^```/m.test(text)) return null;
  if (/^\s*\{/.test(text) && /"sops"\s*:\s*\{/.test(text) && /"mac"\s*:\s*"ENC\[/.test(text))
    return !path.endsWith('.json') && /^\s*\{\s*"data"\s*:\s*"[^"]*"\s*,\s*"sops"/.test(text) ? 'binary' : 'json';
  if (/^sops_mac=ENC\[/m.test(text)) return 'dotenv';
  if (/^sops:/m.test(text) && /^ +mac:\s+["']?ENC\[/m.test(text)) return 'yaml';
  if (/^\[sops\]/m.test(text) && /^mac *= *ENC\[/m.test(text)) return 'ini';
  return null;
}

/** Null for plaintext. Windlass can decrypt only `sops`. */
export function detectEncryption(path: string, bytes: Uint8Array): Encryption | null {
  const buffer = asBuffer(bytes);
  const header = buffer.toString('latin1', 0, 16);
  if (header.startsWith('\0GITCRYPT\0')) return 'git-crypt';
  if (header.startsWith('$ANSIBLE_VAULT;')) return 'ansible-vault';
  if (!buffer.includes(SOPS_VALUE_PREFIX)) return null;
  if (detectSopsFormat(path, bytes) !== null) return 'sops';
  return /^[^#\r\n]{0,500}ENC\[AES256_GCM,data:[\w+/=]+,iv:/m.test(buffer.toString('latin1'))
    ? 'sops-without-metadata'
    : null;
}

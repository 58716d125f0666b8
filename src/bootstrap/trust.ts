// Creates the trust configuration, which reads the signer files again on each use.
import { readFileSync, statSync } from 'node:fs';
import type { TrustConfig } from '../ports/trust-config.ts';
import type { TrustOptions } from './options.ts';

const MAX_TRUST_FILE_BYTES = 16 * 1024 * 1024;

export function createTrustConfig(options: TrustOptions, ledger: TrustConfig['ledger']): TrustConfig {
  const { deploy, anchor, allowedSignersFile, keyringFile, revokedFile } = options;
  // An unreadable file becomes null, which fails all verification. It must never count as empty.
  const read = (file: string): Uint8Array | null => {
    try {
      const stats = statSync(file);
      return stats.isFile() && stats.size <= MAX_TRUST_FILE_BYTES ? readFileSync(file) : null;
    } catch {
      return null;
    }
  };
  return {
    deploy,
    anchor,
    ledger,
    files: async () => ({
      ...(allowedSignersFile ? { allowedSigners: decodeText(read(allowedSignersFile)) } : {}),
      ...(keyringFile ? { keyring: read(keyringFile) } : {}),
      ...(revokedFile ? { revoked: read(revokedFile) } : {}),
    }),
  };
}

const decodeText = (bytes: Uint8Array | null): string | null =>
  bytes === null ? null : Buffer.from(bytes).toString('utf8');

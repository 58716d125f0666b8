// Provides tests with copies of one empty repository for the real restic, which scripts/test/run.mjs installs.
import { execFileSync } from 'node:child_process';
import { createCipheriv, createHash, randomBytes, scryptSync } from 'node:crypto';
import {
  chmodSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';

export const PASSWORD = 'correct horse battery staple';

export interface ResticWorld {
  readonly dir: string;
  readonly repository: string;
  readonly passwordFile: string;
  /** Runs restic directly, as an operator would. */
  restic(...args: string[]): string;
  dispose(): void;
}

/** The files of an empty repository. */
let template: ReadonlyMap<string, Buffer> | null = null;

/** With `empty`, no repository is created. Otherwise a template is copied, because `restic init` takes seconds. */
export function makeWorld(state: 'made' | 'empty' = 'made'): ResticWorld {
  const dir = realpathSync(mkdtempSync(join(tmpdir(), 'wlt-restic-')));
  const repository = join(dir, 'repository');
  const passwordFile = join(dir, 'password');
  writeFileSync(passwordFile, `${PASSWORD}\n`, { mode: 0o600 });
  const restic = (...args: string[]): string =>
    execFileSync('restic', args, {
      encoding: 'utf8',
      stdio: ['ignore', 'pipe', 'pipe'],
      env: {
        PATH: process.env['PATH'],
        RESTIC_REPOSITORY: repository,
        RESTIC_PASSWORD_FILE: passwordFile,
        RESTIC_CACHE_DIR: join(dir, 'cache-by-hand'),
      },
    });
  if (state === 'made' && template === null) {
    restic('init');
    cheapenKey(repository, JSON.parse(restic('cat', 'masterkey')));
    template = new Map(
      readdirSync(repository, { recursive: true, withFileTypes: true })
        .filter((entry) => entry.isFile())
        .map((entry) => join(entry.parentPath, entry.name))
        .map((path) => [relative(repository, path), readFileSync(path)]),
    );
  } else if (state === 'made') {
    for (const folder of ['data', 'index', 'keys', 'locks', 'snapshots'])
      mkdirSync(join(repository, folder), { recursive: true });
    for (const [path, bytes] of template ?? []) writeFileSync(join(repository, path), bytes, { mode: 0o400 });
  }
  return { dir, repository, passwordFile, restic, dispose: () => rmSync(dir, { recursive: true, force: true }) };
}

/**
 * Re-encrypts the master key with minimal scrypt parameters. With restic's own, each of the hundreds of commands in
 * these tests would take half a second longer.
 */
function cheapenKey(repository: string, masterKey: unknown): void {
  const [name = ''] = readdirSync(join(repository, 'keys'));
  const before = JSON.parse(readFileSync(join(repository, 'keys', name), 'utf8')) as object;
  const salt = randomBytes(64);
  const [N, r, p] = [16, 1, 1];
  const derived = scryptSync(PASSWORD, salt, 64, { N, r, p });
  const nonce = randomBytes(16);
  const cipher = createCipheriv('aes-256-ctr', derived.subarray(0, 32), nonce);
  const sealed = Buffer.concat([cipher.update(JSON.stringify(masterKey)), cipher.final()]);
  const pad = createCipheriv('aes-128-ecb', derived.subarray(32, 48), null).update(nonce);
  const data = Buffer.concat([nonce, sealed, poly1305(sealed, derived.subarray(48, 64), pad)]);
  const text = JSON.stringify({ ...before, N, r, p, salt: salt.toString('base64'), data: data.toString('base64') });
  rmSync(join(repository, 'keys', name));
  const id = createHash('sha256').update(text).digest('hex');
  writeFileSync(join(repository, 'keys', id), text, { mode: 0o400 });
}

function poly1305(message: Buffer, key: Buffer, pad: Buffer): Buffer {
  const toBigInt = (bytes: Buffer): bigint => BigInt(`0x${Buffer.from(bytes).reverse().toString('hex') || '0'}`);
  const r = toBigInt(key) & 0x0ffffffc0ffffffc0ffffffc0fffffffn;
  let sum = 0n;
  for (let offset = 0; offset < message.length; offset += 16) {
    const block = Buffer.concat([message.subarray(offset, offset + 16), Buffer.of(1)]);
    sum = ((sum + toBigInt(block)) * r) % ((1n << 130n) - 5n);
  }
  const tag = (sum + toBigInt(pad)) & ((1n << 128n) - 1n);
  return Buffer.from(tag.toString(16).padStart(32, '0'), 'hex').reverse();
}

/** Writes a shell script to use instead of restic. It can call the real one as `restic`. */
export function fakeRestic(dir: string, script: string): string {
  const path = join(dir, 'fake-restic');
  writeFileSync(path, `#!/bin/sh\n${script}\n`);
  chmodSync(path, 0o755);
  return path;
}

// Resolves `ref+file://path` from the secrets directory on the controller's host. Paths and symlinks cannot escape it.

import { isUtf8 } from 'node:buffer';
import { constants, type Stats } from 'node:fs';
import { open, realpath, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { Fault } from '../../core/fault.ts';
import { isStrictlyWithin } from '../../core/paths.ts';
import type { SecretProvider } from '../../ports/secret-providers.ts';
import { isDiskTimeout, readFromDisk } from '../files/disk-calls.ts';
import { isAbsent } from '../files/errno.ts';

export const MAX_SECRET_BYTES = 64 * 1024;

export interface FileSecretsInput {
  /** The value of `secrets.directory`. If it is null, every reference is rejected. */
  readonly directory: string | null;
  readonly redactor: { add(value: string): void };
}

export function createFileSecretProvider({ directory, redactor }: FileSecretsInput): SecretProvider {
  return {
    async read(path) {
      const secretFault = (problem: string): Fault =>
        new Fault('SECRET_REFUSED', `ref+file://${path.slice(0, 200)} ${problem}`, {
          data: { path: path.slice(0, 200) },
        });
      if (directory === null) throw secretFault('cannot be read: set secrets.directory in windlass.yaml');
      const parts = path.split('/');
      if (path.length > 1_000 || /[\\\u0000-\u001f\u007f]/.test(path) || parts.some((part) => /^\.{0,2}$/.test(part)))
        throw secretFault(
          'is not a valid path in the secrets directory: it must be relative, with no empty, . or .. segments',
        );
      const root = await readFromDisk(directory, () => realpath(directory)).catch((cause: unknown) => {
        if (isDiskTimeout(cause)) throw cause;
        throw new Fault('FILES_FAILED', `cannot read the secrets directory ${directory}: ${getErrorCode(cause)}`, {
          cause,
        });
      });
      const location = join(root, ...parts);
      const realPath = await readFromDisk(location, () => realpath(location)).catch((error: unknown) => {
        if (isDiskTimeout(error)) throw error;
        if (isAbsent(error)) return null;
        throw secretFault(`cannot be read: ${getErrorCode(error)}`);
      });
      if (realPath === null) return null;
      if (!isStrictlyWithin(realPath, root)) throw secretFault(`points outside ${directory} through a symlink`);
      const value = await readFromDisk(realPath, () => readSecretFile(realPath, secretFault));
      redactor.add(value);
      return value;
    },
  };
}

async function readSecretFile(realPath: string, secretFault: (problem: string) => Fault): Promise<string> {
  // O_NONBLOCK keeps the call from hanging on a named pipe.
  const flags = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;
  await using file = await open(realPath, flags).catch((error: unknown) => {
    throw secretFault(`cannot be read: ${getErrorCode(error)}`);
  });
  const stats = await file.stat();
  if (!stats.isFile()) throw secretFault('is not a regular file');
  if (stats.size > MAX_SECRET_BYTES) throw secretFault(`is larger than ${MAX_SECRET_BYTES} bytes`);
  // A parent directory could have been replaced by a symlink between resolving the path and opening it.
  const current: Stats | null =
    (await realpath(realPath).catch(() => '')) === realPath ? await stat(realPath).catch(() => null) : null;
  if (current?.ino !== stats.ino || current.dev !== stats.dev)
    throw secretFault('was replaced while it was being read; try again');
  const buffer = Buffer.alloc(MAX_SECRET_BYTES + 1);
  const { bytesRead } = await file.read(buffer, 0, buffer.length, 0);
  if (bytesRead > MAX_SECRET_BYTES) throw secretFault(`is larger than ${MAX_SECRET_BYTES} bytes`);
  const bytes = buffer.subarray(0, bytesRead);
  if (!isUtf8(bytes)) throw secretFault('is not UTF-8 text: store it in base64');
  // Editors and `echo` add a trailing newline.
  const text = bytes.toString().replace(/\r?\n$/, '');
  if (text === '') throw secretFault('is empty');
  return text;
}

function getErrorCode(error: unknown): string {
  return (error as NodeJS.ErrnoException).code ?? String(error);
}

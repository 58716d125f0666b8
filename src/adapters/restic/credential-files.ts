// Checks restic's password file and collects the variables for its storage backend.

import type { Stats } from 'node:fs';
import { readFile, stat } from 'node:fs/promises';
import { Fault } from '../../core/fault.ts';
import { readEnvFile } from '../../core/render/interpolation.ts';
import { isDiskTimeout, readFromDisk } from '../files/disk-calls.ts';

const MAX_ENVIRONMENT_BYTES = 64 * 1024;

/** Checks, without reading the file, for insecure permissions and for problems that restic would report obscurely. */
export async function checkPrivateFile(path: string, description: string, maxBytes: number): Promise<void> {
  const fileFault = (problem: string) =>
    new Fault('REPOSITORY_REFUSED', `${description} ${path} ${problem}`, { data: { path } });
  let stats: Stats;
  try {
    stats = await readFromDisk(path, () => stat(path));
  } catch (error) {
    if (isDiskTimeout(error)) throw error;
    throw fileFault(`cannot be accessed: ${(error as NodeJS.ErrnoException).code}`);
  }
  if (!stats.isFile()) throw fileFault('is not a regular file');
  if (stats.size === 0) throw fileFault('is empty');
  if (stats.size > maxBytes) throw fileFault(`is larger than ${maxBytes} bytes`);
  if ((stats.mode & 0o077) !== 0)
    throw fileFault(`is accessible to other users (mode ${(stats.mode & 0o777).toString(8)}); run chmod 600 on it`);
}

/** Only these variables are allowed, so that the file cannot change restic's own behaviour. */
const BACKEND_NAME = /^(?:AWS|B2|AZURE|GOOGLE|OS|ST|RCLONE|RESTIC_REST)_[A-Z0-9_]+$/;
const PROXY_NAME = /^(?:(?:https?|no)_proxy|(?:HTTPS?|NO)_PROXY)$/;
const CERTIFICATE_NAME = /^(?:SSL_CERT_(?:FILE|DIR)|RESTIC_(?:CACERT|TLS_CLIENT_CERT))$/;

const isNetworkVariable = (name: string): boolean => PROXY_NAME.test(name) || CERTIFICATE_NAME.test(name);

type Variables = Readonly<Record<string, string>>;

/** Returns the controller's proxy and certificate variables, and the variables of the file, which take precedence. */
export async function readEnvironment(
  path: string | undefined,
  redactor: { add(value: string): void },
): Promise<Variables> {
  const fromFile = path === undefined ? {} : await readEnvironmentFile(path);
  // restic prefers HTTPS_PROXY to https_proxy, so the file replaces both spellings.
  const replaced = new Set(Object.keys(fromFile).map((name) => name.toUpperCase()));
  const variables: Record<string, string> = { ...fromFile };
  for (const [name, value] of Object.entries(process.env))
    if (value && isNetworkVariable(name) && !replaced.has(name.toUpperCase())) variables[name] = value;
  for (const [name, value] of Object.entries(variables)) {
    const secret = isNetworkVariable(name) ? /^(?:\w+:\/\/)?[^:/@]*:(.+)@/.exec(value)?.[1] : value;
    if (secret !== undefined) redactor.add(secret);
  }
  return variables;
}

async function readEnvironmentFile(path: string): Promise<Variables> {
  const description = 'the restic environment file';
  await checkPrivateFile(path, description, MAX_ENVIRONMENT_BYTES);
  const values = readEnvFile(await readFromDisk(path, () => readFile(path, 'utf8')));
  const name = Object.keys(values).find((key) => !BACKEND_NAME.test(key) && !isNetworkVariable(key));
  if (name === undefined) return values;
  throw new Fault(
    'REPOSITORY_REFUSED',
    `${description} ${path} sets ${name}, which is not a storage backend, proxy or certificate variable`,
    { data: { path, name } },
  );
}

// Checks restic's password file and reads the variables for its storage backend.
import { readFileSync, type Stats, statSync } from 'node:fs';
import { Fault } from '../../core/fault.ts';
import { parseDotenv } from '../../core/spec/dotenv.ts';

const MAX_ENVIRONMENT_BYTES = 64 * 1024;

/** Checks, without reading the file, for insecure permissions and for problems that restic would report obscurely. */
export function checkPrivateFile(path: string, description: string, maxBytes: number): void {
  const fileFault = (problem: string) =>
    new Fault('REPOSITORY_REFUSED', `${description} ${path} ${problem}`, { data: { path } });
  let stats: Stats;
  try {
    stats = statSync(path);
  } catch (error) {
    throw fileFault(`cannot be accessed: ${(error as NodeJS.ErrnoException).code}`);
  }
  if (!stats.isFile()) throw fileFault('is not a regular file');
  if (stats.size === 0) throw fileFault('is empty');
  if (stats.size > maxBytes) throw fileFault(`is larger than ${maxBytes} bytes`);
  if ((stats.mode & 0o077) !== 0)
    throw fileFault(`is accessible to other users (mode ${(stats.mode & 0o777).toString(8)}); run chmod 600 on it`);
}

/** Only storage backend variables are allowed, so that the file cannot change restic's own behaviour. */
const BACKEND_NAME = /^(?:AWS|B2|AZURE|GOOGLE|OS|ST|RCLONE|RESTIC_REST)_[A-Z0-9_]+$/;

export function readEnvironment(
  path: string,
  redactor: { add(value: string): void },
): Readonly<Record<string, string>> {
  const description = 'the restic environment file';
  checkPrivateFile(path, description, MAX_ENVIRONMENT_BYTES);
  const values = parseDotenv(readFileSync(path, 'utf8'));
  for (const [name, value] of Object.entries(values)) {
    if (!BACKEND_NAME.test(name))
      throw new Fault(
        'REPOSITORY_REFUSED',
        `${description} ${path} sets ${name}, which is not a storage backend variable`,
        {
          data: { path, name },
        },
      );
    redactor.add(value);
  }
  return values;
}

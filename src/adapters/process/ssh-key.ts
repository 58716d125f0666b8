// Checks a configured SSH key before ssh starts, which would only warn and then try other keys.
import { access, constants, stat } from 'node:fs/promises';

/** Returns why the file cannot be a key, or null. */
export async function findKeyFileProblem(path: string): Promise<string | null> {
  try {
    await access(path, constants.R_OK);
    return (await stat(path)).isFile() ? null : 'is not a file';
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    return code === 'ENOENT' ? 'does not exist' : `cannot be read: ${code}`;
  }
}

// Names the person at the command line, for the history.
import { userInfo } from 'node:os';
import type { Environment } from './remote.ts';

export function identifyCaller(env: Environment): string {
  try {
    return `cli:${env['SUDO_USER'] || userInfo().username}`;
  } catch {
    // A container's user may have no name.
    return `cli:${process.getuid?.()}`;
  }
}

// Reads the credentials of a private source from files, which can be rotated while the controller runs.

import { Fault } from '../../../core/fault.ts';
import { readSmallFile } from '../../files/small-file.ts';
import { findKeyFileProblem } from '../../process/ssh-key.ts';
import type { Credentials } from '../git-command.ts';

export interface SourceAccess extends Pick<Credentials, 'username' | 'sshKeyFile' | 'knownHostsFile'> {
  /** The absolute path of a file with the token or password for HTTP(S). */
  readonly passwordFile?: string;
  /** The absolute path of the CA certificates that verify an HTTPS source. */
  readonly caFile?: string;
}

/** This environment variable is used when no password file is configured. */
export const PASSWORD_VARIABLE = 'WINDLASS_SOURCE_PASSWORD';
const MAX_BYTES = 16 * 1024;

/** Returns a function that rereads the file on every call. Its GIT_AUTH errors never include the content. */
export function createCredentialReader(access: SourceAccess, env: NodeJS.ProcessEnv): () => Promise<Credentials> {
  const { passwordFile, caFile: _ca, ...otherCredentials } = access;
  return async () => {
    const problem = access.sshKeyFile === undefined ? null : await findKeyFileProblem(access.sshKeyFile);
    if (problem !== null) throw new Fault('GIT_AUTH', `the source's \`sshKeyFile\` ${access.sshKeyFile} ${problem}`);
    const password = passwordFile === undefined ? env[PASSWORD_VARIABLE] : await readPasswordFile(passwordFile);
    return password ? { ...otherCredentials, password } : otherCredentials;
  };
}

async function readPasswordFile(path: string): Promise<string> {
  const createFault = (reason: string): Fault => new Fault('GIT_AUTH', `the source's password file ${path} ${reason}`);
  const text = (await readSmallFile(path, MAX_BYTES, createFault)).replace(/\r?\n$/, '');
  if (text === '' || /[\r\n\0]/.test(text)) throw createFault('must contain exactly one non-empty line');
  return text;
}

// Explains the failures of the OpenSSH client, each with the next step.
import { hasWording, matchWording } from '../../../core/wording.ts';
import { SSH_WORDINGS } from '../../process/ssh-wordings.ts';
import type { SshTarget } from './ssh-command.ts';

export type SshProblem =
  | 'ssh-missing'
  | 'host-key-unknown'
  | 'host-key-changed'
  | 'key-refused'
  | 'forwarding-refused'
  | 'socket-missing'
  | 'socket-denied'
  | 'network';

export class SshError extends Error {
  readonly problem: SshProblem;

  constructor(problem: SshProblem, message: string) {
    super(message);
    this.problem = problem;
  }
}

const MAX_LINE_CHARACTERS = 300;

/** `output` is the standard error of an ssh that has exited. */
export function explainSshExit(output: string, target: SshTarget): SshError {
  const { node, host, port, knownHostsFile, keyFile } = target;
  const knownHosts = `${knownHostsFile ?? '~/.ssh/known_hosts'} (or set nodes.${node}.knownHostsFile to another file)`;
  if (hasWording(SSH_WORDINGS.hostKeyChanged, output))
    return new SshError(
      'host-key-changed',
      `its ssh host key has changed or is revoked. If the host was reinstalled, verify the new key and replace the old one in ${knownHosts}`,
    );
  if (hasWording(SSH_WORDINGS.hostKeyRefused, output))
    return new SshError(
      'host-key-unknown',
      `its ssh host key is unknown. Verify the output of \`ssh-keyscan ${port === null ? '' : `-p ${port} `}${host}\` and add it to ${knownHosts}`,
    );
  if (hasWording(SSH_WORDINGS.keyRefused, output)) {
    const keyProblem = matchWording(SSH_WORDINGS.keyUnusable, output)?.[0].trim();
    return new SshError(
      'key-refused',
      keyProblem
        ? `ssh cannot use the key (${keyProblem}). It must be a private key without a passphrase that only this user can read`
        : `the host refused the ssh key. Add the public key of ${keyFile ?? `nodes.${node}.sshKeyFile`} to the remote user's authorized_keys; a key with a passphrase needs ssh-agent`,
    );
  }
  const lines = output.split(/[\r\n]+/).filter((line) => line.trim() !== '');
  const reason = lines
    .slice(-2)
    .join('; ')
    .slice(0, MAX_LINE_CHARACTERS)
    .replace(/\p{Cc}/gu, ' ');
  return new SshError('network', reason || 'the ssh connection was closed');
}

/**
 * Explains why sshd did not forward the engine's socket. sshd gives the same answer for every cause, so the caller
 * passes in `socket` what the `test` command found out on the remote host.
 */
export function explainRefusedForwarding(
  socket: 'writable' | 'denied' | 'missing' | 'unknown',
  target: SshTarget,
): SshError {
  const path = target.socket;
  if (socket === 'missing')
    return new SshError(
      'socket-missing',
      `${path} does not exist on the host, or the ssh user cannot see it. Start Docker there, or add the socket's path to the address`,
    );
  if (socket === 'denied')
    return new SshError('socket-denied', `the ssh user may not open ${path}. Add the user to the host's docker group`);
  return new SshError(
    'forwarding-refused',
    `sshd did not forward ${path}. Check that Docker is running there${socket === 'unknown' ? ' and that the ssh user may open the socket' : ''}, that sshd_config has AllowStreamLocalForwarding and AllowTcpForwarding on, and that authorized_keys allows port-forwarding`,
  );
}

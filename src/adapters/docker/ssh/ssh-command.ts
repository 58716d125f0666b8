// Builds the arguments and the environment of the OpenSSH client. Options given here win over those in ssh_config.
import type { SshAddress } from '../../../core/spec/ssh-address.ts';
import { cleanEnvironment } from '../../process/environment.ts';

export interface SshTarget extends SshAddress {
  /** The name of the node, for the settings that error messages mention. */
  readonly node: string;
  readonly keyFile: string | undefined;
  readonly knownHostsFile: string | undefined;
}

const OPTIONS = [
  'BatchMode=yes',
  'StrictHostKeyChecking=yes',
  'NoHostAuthenticationForLocalhost=no',
  'UpdateHostKeys=no',
  'ConnectTimeout=10',
  // A silent link ends the connection after 15 seconds.
  'ServerAliveInterval=3',
  'ServerAliveCountMax=4',
  // A shared master connection would skip the host key check and outlive this process.
  'ControlMaster=no',
  'ControlPath=none',
  'ForwardAgent=no',
  'ForwardX11=no',
  'PermitLocalCommand=no',
  'RemoteCommand=none',
  'RequestTTY=no',
  'ClearAllForwardings=no',
  // A LocalForward in ssh_config may find its port taken, which is no reason to give up the engine's socket.
  'ExitOnForwardFailure=no',
  'StreamLocalBindMask=0177',
  // A refused forwarding is logged at this level.
  'LogLevel=INFO',
];

/** ssh splits an option's value at spaces and expands `%` tokens in it. */
const quotePath = (path: string): string => `"${path.replace(/["\\]/g, '\\$&').replaceAll('%', '%%')}"`;

/** Returns the arguments up to the host. A remote command may follow them. */
export function buildSshArguments(target: SshTarget, flags: readonly string[] = []): string[] {
  const { user, host, port, keyFile, knownHostsFile } = target;
  const options = [
    ...OPTIONS,
    ...(keyFile === undefined ? [] : [`IdentityFile=${quotePath(keyFile)}`, 'IdentitiesOnly=yes']),
    ...(knownHostsFile === undefined
      ? []
      : [`UserKnownHostsFile=${quotePath(knownHostsFile)}`, 'GlobalKnownHostsFile=/dev/null']),
  ];
  return [
    ...options.flatMap((option) => ['-o', option]),
    ...(user === null ? [] : ['-l', user]),
    ...(port === null ? [] : ['-p', String(port)]),
    ...flags,
    '--',
    host,
  ];
}

export function buildSshEnvironment(): Record<string, string> {
  const agent = process.env['SSH_AUTH_SOCK'];
  return cleanEnvironment({ LC_ALL: 'C', ...(agent ? { SSH_AUTH_SOCK: agent } : {}) });
}

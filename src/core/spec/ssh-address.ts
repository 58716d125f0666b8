// Parses the ssh:// address of a Docker engine. Its parts become arguments of ssh, so each has a narrow alphabet.

export interface SshAddress {
  readonly user: string | null;
  /** A host name, an IP address or an alias from ssh_config. */
  readonly host: string;
  readonly port: number | null;
  /** The path of the engine's socket on that host. */
  readonly socket: string;
}

export const SSH_ADDRESS_FORMAT = 'ssh://[USER@]HOST[:PORT][/SOCKET]';

const DEFAULT_SOCKET = '/var/run/docker.sock';
const MAX_SOCKET_LENGTH = 107;
const SSH_ADDRESS =
  /^ssh:\/\/(?:(?<user>\w[\w.@-]*)@)?(?:(?<name>\w[\w.-]*)|\[(?<ipv6>[\da-fA-F:.]+)\])(?::(?<port>\d{1,5}))?(?<path>\/[\w./@+-]*)?$/;

/** Returns null for an invalid address, such as one with a password. */
export function parseSshAddress(url: string): SshAddress | null {
  const { user, name, ipv6, port, path = '/' } = SSH_ADDRESS.exec(url)?.groups ?? {};
  const host = name ?? ipv6;
  if (host === undefined || path.length > MAX_SOCKET_LENGTH) return null;
  if (port !== undefined && (Number(port) < 1 || Number(port) > 65_535)) return null;
  return {
    user: user ?? null,
    host,
    port: port === undefined ? null : Number(port),
    socket: path === '/' ? DEFAULT_SOCKET : path,
  };
}

// Turns a node's settings into the route to its engine: the endpoint that clients use, and the ssh tunnel behind it.
import { Fault } from '../../../core/fault.ts';
import { parseSshAddress, SSH_ADDRESS_FORMAT } from '../../../core/spec/ssh-address.ts';
import type { Run } from '../../process/run.ts';
import { SshTunnel } from '../ssh/tunnel.ts';
import {
  type EngineHost,
  type EngineSettings,
  type Environment,
  parseEngineAddress,
  resolveEngineHost,
} from './endpoint.ts';

export interface RouteSettings extends EngineSettings {
  readonly sshKeyFile?: string;
  readonly knownHostsFile?: string;
}

export interface Route {
  readonly address: string;
  readonly host: EngineHost;
  readonly tunnel: SshTunnel | null;
  /** Why the settings are unusable. Calls to this node fail with it, so that the other nodes still work. */
  readonly problem: Fault | null;
}

/** Starts no process and opens no connection. */
export function resolveRoute(node: string, settings: RouteSettings, environment: Environment, run: Run): Route {
  try {
    const host = resolveEngineHost(environment, settings);
    const address = host.url;
    if (address.startsWith('ssh://')) return resolveSshRoute(node, address, settings, run);
    parseEngineAddress(address);
    if (settings.sshKeyFile !== undefined || settings.knownHostsFile !== undefined)
      throw new Fault('ENGINE_UNREACHABLE', `sshKeyFile and knownHostsFile require an ssh:// address, not ${address}`);
    return { address, host: { ...host, node }, tunnel: null, problem: null };
  } catch (error) {
    if (!(error instanceof Fault)) throw error;
    return {
      address: settings.context === undefined ? '' : `context ${settings.context}`,
      host: { url: 'unix:///dev/null', certificates: null, node },
      tunnel: null,
      problem: new Fault(error.code, `node ${node}: ${error.message}`, { data: { ...error.data, node } }),
    };
  }
}

function resolveSshRoute(node: string, address: string, settings: RouteSettings, run: Run): Route {
  const parsed = parseSshAddress(address);
  // The address is not quoted, because it may contain a password.
  if (parsed === null) throw new Fault('ENGINE_UNREACHABLE', `invalid ssh address: expected ${SSH_ADDRESS_FORMAT}`);
  const { sshKeyFile: keyFile, knownHostsFile } = settings;
  const tunnel = new SshTunnel({ ...parsed, node, keyFile, knownHostsFile }, run);
  const forwarded = { address, remoteUrl: `unix://${parsed.socket}` };
  return {
    address,
    host: { url: `unix://${tunnel.socketPath}`, certificates: null, node, forwarded },
    tunnel,
    problem: null,
  };
}

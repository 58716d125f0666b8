// Parses the node settings of windlass.yaml.
import { resolve } from 'node:path';
import { omitUndefined } from '../../core/json.ts';
import type { Controller } from '../../core/spec/kinds/controller.ts';
import { parseSshAddress, SSH_ADDRESS_FORMAT } from '../../core/spec/ssh-address.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { DependencyOptions, NodeOptions } from '../options.ts';
import { resolvePaths } from './paths.ts';

type NodeConfig = NonNullable<Controller['nodes']>[string];

export function parseNodes(config: Controller | null): NonNullable<DependencyOptions['nodes']> {
  return Object.fromEntries(
    Object.entries(config?.nodes ?? {}).map(([name, { id, ip, meshIp, internalIp, hostname }]) => [
      name,
      Object.fromEntries(
        Object.entries({ id, ip, 'mesh-ip': meshIp, 'internal-ip': internalIp, hostname }).filter(([, value]) => value),
      ),
    ]),
  );
}

const supportsTls = (host: string): boolean => /^(tcp|https):\/\//.test(host);

/** `tlsDirectory` also applies to a `tcp://` address in --host, so that the flag does not silently turn TLS off. */
export function parseEngine(
  hostFlag: string | undefined,
  config: Controller | null,
): Pick<DependencyOptions, 'host' | 'tlsDirectory' | 'engines'> {
  const names = [...new Set([LOCAL_NODE, ...Object.keys(config?.nodes ?? {})])];
  const engines = Object.fromEntries(
    Object.entries(config?.nodes ?? {}).map(([name, node]) => {
      const options = parseNodeOptions(name, node);
      const managers = node.managers?.map((manager, index) => parseManager(name, options, index, manager, names));
      return [name, managers ? { ...options, managers } : options];
    }),
  );
  const local = engines[LOCAL_NODE];
  const host = hostFlag ?? local?.host;
  if (!host) return { engines };
  return local?.tlsDirectory !== undefined && supportsTls(host)
    ? { engines, host, tlsDirectory: local.tlsDirectory }
    : { engines, host };
}

function parseNodeOptions(name: string, node: NodeConfig): NodeOptions {
  const { host, context, tlsDirectory, sshKeyFile, knownHostsFile, helperImage, overlay } = node;
  const setting = `nodes.${name}`;
  const refuse = (problem: string, help: string): never => {
    throw new UsageError(`windlass.yaml: ${setting}${problem}\n  help     ${help}`);
  };
  if (host !== undefined && context !== undefined) refuse(' has both host and context', 'remove one of them');
  if (host === undefined && context === undefined && name !== LOCAL_NODE)
    refuse(' has no address', `set ${setting}.host, such as ssh://user@host, or ${setting}.context`);
  if (host?.startsWith('ssh://') && parseSshAddress(host) === null)
    refuse('.host is not a valid ssh address', `write it as ${SSH_ADDRESS_FORMAT}, without a password`);
  if (tlsDirectory !== undefined && !supportsTls(host ?? ''))
    refuse('.tlsDirectory requires a tcp:// or https:// address', `change ${setting}.host, or remove tlsDirectory`);
  for (const key of ['sshKeyFile', 'knownHostsFile'] as const)
    if (node[key] !== undefined && host?.startsWith('ssh://') === false)
      refuse(`.${key} requires an ssh:// address`, `change ${setting}.host, or remove ${key}`);
  return {
    ...omitUndefined({ host, context, helperImage }),
    ...resolvePaths({ tlsDirectory, sshKeyFile, knownHostsFile }),
    ...(overlay === undefined || isThisHost(name, node) ? {} : { overlay: resolve(overlay) }),
  };
}

const isThisHost = (name: string, { host, context }: NodeConfig): boolean =>
  name === LOCAL_NODE && context === undefined && (host === undefined || host.startsWith('unix://'));

/** The overlay on the controller's host, for which `nodes.local.overlay` is another spelling. */
export function findControllerOverlay(config: Controller | null): string | undefined {
  const local = config?.nodes?.[LOCAL_NODE];
  if (local?.overlay === undefined) return config?.overlay;
  if (config?.overlay !== undefined)
    throw new UsageError('windlass.yaml: both overlay and nodes.local.overlay are set\n  help     remove one of them');
  return isThisHost(LOCAL_NODE, local) ? local.overlay : undefined;
}

/**
 * Parses an entry of a node's `managers`, which is the name of another node or an address. An address uses the SSH key
 * or TLS certificates of the node that lists it, so a TCP address needs that node's `tlsDirectory`.
 */
function parseManager(
  name: string,
  { host = '', tlsDirectory, sshKeyFile, knownHostsFile }: NodeOptions,
  index: number,
  manager: string,
  names: readonly string[],
): string | NodeOptions {
  const refuse = (problem: string, help: string): never => {
    throw new UsageError(`windlass.yaml: nodes.${name}.managers[${index}] ${problem}\n  help     ${help}`);
  };
  if (manager === name || manager === host) refuse('is the node itself', 'list only the other managers');
  if (names.includes(manager)) return manager;
  if (manager.startsWith('unix:///')) return { host: manager };
  if (manager.startsWith('ssh://')) {
    if (parseSshAddress(manager) === null)
      refuse('is not a valid ssh address', `write it as ${SSH_ADDRESS_FORMAT}, without a password`);
    return { host: manager, ...(sshKeyFile ? { sshKeyFile } : {}), ...(knownHostsFile ? { knownHostsFile } : {}) };
  }
  if (!supportsTls(manager))
    refuse(
      'is neither a node nor an address',
      `use one of the nodes ${names.join(', ')}, or an address such as ssh://user@host`,
    );
  if (tlsDirectory === undefined)
    return refuse(
      `has no certificates, because nodes.${name} has no tlsDirectory`,
      'give the manager its own entry in `nodes`, and list its name',
    );
  return { host: manager, tlsDirectory };
}

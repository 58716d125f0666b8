// Parses the node settings of windlass.yaml.
import { resolve } from 'node:path';
import type { Controller } from '../../core/spec/kinds/controller.ts';
import { parseSshAddress, SSH_ADDRESS_FORMAT } from '../../core/spec/ssh-address.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { DependencyOptions, NodeOptions } from '../options.ts';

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
  const engines = Object.fromEntries(
    Object.entries(config?.nodes ?? {}).map(([name, node]) => [name, parseNodeOptions(name, node)]),
  );
  const local = engines[LOCAL_NODE];
  const host = hostFlag ?? local?.host;
  if (!host) return { engines };
  return local?.tlsDirectory !== undefined && supportsTls(host)
    ? { engines, host, tlsDirectory: local.tlsDirectory }
    : { engines, host };
}

function parseNodeOptions(name: string, node: NodeConfig): NodeOptions {
  const { host, context, tlsDirectory, sshKeyFile, knownHostsFile, helperImage } = node;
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
    ...(host === undefined ? {} : { host }),
    ...(context === undefined ? {} : { context }),
    ...(tlsDirectory === undefined ? {} : { tlsDirectory: resolve(tlsDirectory) }),
    ...(sshKeyFile === undefined ? {} : { sshKeyFile: resolve(sshKeyFile) }),
    ...(knownHostsFile === undefined ? {} : { knownHostsFile: resolve(knownHostsFile) }),
    ...(helperImage === undefined ? {} : { helperImage }),
  };
}

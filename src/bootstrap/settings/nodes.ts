// Parses the node settings of windlass.yaml.
import { resolve } from 'node:path';
import type { Controller } from '../../core/spec/kinds/controller.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { DependencyOptions } from '../options.ts';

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
): Pick<DependencyOptions, 'host' | 'tlsDirectory'> {
  const local = config?.nodes?.['local'];
  if (local?.tlsDirectory !== undefined && !supportsTls(local.host))
    throw new UsageError(
      'windlass.yaml: nodes.local.tlsDirectory requires a tcp:// or https:// address\n  help     change nodes.local.host, or remove tlsDirectory',
    );
  const host = hostFlag ?? local?.host;
  if (!host) return {};
  return local?.tlsDirectory !== undefined && supportsTls(host)
    ? { host, tlsDirectory: resolve(local.tlsDirectory) }
    : { host };
}

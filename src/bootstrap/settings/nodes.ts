// Parses the node settings of windlass.yaml.
import type { Controller } from '../../core/spec/kinds/controller.ts';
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

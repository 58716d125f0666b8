// The settings that a restore request can override, and the rules for its ports.
import { Fault } from '../../../core/fault.ts';
import { isHostPort } from '../../../core/render/variant.ts';
import type { RestoreOverrides } from '../../../state/records/restore-plan.ts';

/**
 * Merges a request's ports over those of an earlier request. A bare host port keeps the earlier bind address, which the
 * stack's files do not contain. Throws USAGE if a port is ambiguous.
 */
export function mergePortOverrides(
  earlier: RestoreOverrides['ports'] = {},
  requested: RestoreOverrides['ports'] = {},
): NonNullable<RestoreOverrides['ports']> {
  const ports = { ...earlier, ...requested };
  for (const [service, previous] of Object.entries(earlier)) {
    const next = requested[service] ?? [];
    if (!isHostPort(next) || isHostPort(previous)) continue;
    rejectAmbiguousPorts({ [service]: next }, () => previous.length === 1);
    ports[service] = previous.map((mapping) => mapping.replace(/(?:[\d-]*:)?([^:]+)$/, `${next[0]}:$1`));
  }
  return ports;
}

/** Throws USAGE for a bare host port, unless `isUnambiguous` confirms that the service publishes exactly one port. */
export function rejectAmbiguousPorts(
  ports: RestoreOverrides['ports'],
  isUnambiguous: (service: string, port: number) => boolean,
): void {
  for (const [service, published] of Object.entries(ports ?? {}))
    for (const port of published)
      if (/^[0-9]+$/.test(port) && !(isHostPort(published) && isUnambiguous(service, Number(port))))
        throw new Fault(
          'USAGE',
          `port ${port} is ambiguous because service ${service} does not publish exactly one port: use ${port}:CONTAINERPORT or ADDRESS:${port}:CONTAINERPORT`,
          { data: { service, port } },
        );
}

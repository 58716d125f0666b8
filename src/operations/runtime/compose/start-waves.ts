// Splits the start of services into several Compose calls, so that none takes the fixed address of another. The engine
// adapter can keep an address free only for a service that the call leaves out.
import type { DesiredService } from '../../../core/state/desired.ts';
import { listFieldPaths } from '../../../core/state/service-fields.ts';

/** Names the networks and address families in which the service has a fixed address. */
const describeFixed = (service: DesiredService): string =>
  listFieldPaths(service)
    .filter((path) => /^networks\..+\.ipv[46]_address$/.test(path))
    .sort()
    .join();

export const hasFixedAddress = (service: DesiredService): boolean => describeFixed(service) !== '';

const needs = ({ parents, dependsOn }: DesiredService, other: DesiredService): boolean =>
  parents.includes(other.name) || dependsOn.some(({ service }) => service === other.name);

/**
 * Returns the services of each call. Compose waits only for dependencies within the call, so a call names those again
 * that an earlier one has started.
 */
export function planStartWaves(services: readonly DesiredService[]): readonly (readonly string[])[] {
  const waves: string[][] = [];
  for (let pending = services; pending.length > 0;) {
    const wave = selectWave(pending);
    const awaited = services.filter((other) => !pending.includes(other) && wave.some((next) => needs(next, other)));
    waves.push([...awaited, ...wave].map(({ name }) => name));
    pending = pending.filter((service) => !wave.includes(service));
  }
  return waves;
}

/** A one-shot stays in one call with the services that need it, because naming it again would run it again. */
function selectWave(pending: readonly DesiredService[]): readonly DesiredService[] {
  const fixed = pending.filter(hasFixedAddress);
  const ready = fixed.filter((service) => !service.oneShot && !pending.some((other) => needs(service, other)));
  // A service with only a fixed IPv6 address, for example, could still take the fixed IPv4 address of another.
  const [alike] = Map.groupBy(ready, describeFixed).values();
  if (alike) return alike;
  const later = new Set(fixed);
  for (const service of later)
    for (const other of pending)
      if (needs(other, service) || (other.oneShot && needs(service, other))) later.add(other);
  return later.size < pending.length ? pending.filter((service) => !later.has(service)) : pending;
}

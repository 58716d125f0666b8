// Start order: services after those that they depend on, or whose namespaces they share. They are stopped the other way round. Pure.
import type { DesiredService } from './desired.ts';

/** Each once, also where they wait for each other in a circle. */
export function inStartOrder(services: readonly DesiredService[]): readonly DesiredService[] {
  return ordered(services, ({ parents, dependsOn }) => [...parents, ...dependsOn.map(({ service }) => service)]);
}

/** Only parents before those that share their namespaces. */
export const inParentOrder = (services: readonly DesiredService[]): readonly DesiredService[] =>
  ordered(services, ({ parents }) => parents);

function ordered(
  services: readonly DesiredService[],
  before: (service: DesiredService) => readonly string[],
): readonly DesiredService[] {
  const byName = new Map(services.map((service) => [service.name, service]));
  const done = new Set<string>();
  const order: DesiredService[] = [];
  const visit = (service: DesiredService): void => {
    if (done.has(service.name)) return;
    done.add(service.name);
    for (const name of before(service)) {
      const found = byName.get(name);
      if (found) visit(found);
    }
    order.push(service);
  };
  services.forEach(visit);
  return order;
}

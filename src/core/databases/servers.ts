// Tells which services are certainly database servers. Their names prove nothing, as `nocodb` and `pgadmin` show.
import type { LoadedStack } from '../spec/loaded.ts';
import type { Desired, DesiredService } from '../state/desired.ts';
import { hasField } from '../state/service-fields.ts';
import { listDatabases } from './declared.ts';
import { isServerImage } from './products.ts';

function runsKnownServer(service: DesiredService): boolean {
  const { image, oneShot } = service;
  // A migration or a tool often uses the server's image only for the client program in it.
  if (oneShot || (hasField(service, /^entrypoint/) && !hasField(service, /^volumes/))) return false;
  return isServerImage(image);
}

/** Lists the services that `stack` declares as databases, or that run a known database image. */
export function listDatabaseServers(desired: Desired, stack: LoadedStack | undefined): readonly DesiredService[] {
  const declared = stack ? listDatabases(stack).map(({ service }) => service) : [];
  return desired.services.filter((service) => declared.includes(service.name) || runsKnownServer(service));
}

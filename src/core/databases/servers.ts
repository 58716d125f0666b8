// Tells which services are certainly database servers. Their names prove nothing, as `nocodb` and `pgadmin` show.
import { guessClientKind } from '../opened-backup/client-commands.ts';
import { getImageName } from '../protect/classify.ts';
import type { LoadedStack } from '../spec/loaded.ts';
import type { Desired, DesiredService } from '../state/desired.ts';
import { hasField } from '../state/service-fields.ts';
import { listDatabases } from './declared.ts';

/** The images of the servers that Windlass cannot dump. */
const OTHER_IMAGES =
  /^(?:mongo|mongodb(?:-community|-enterprise)?|redis(?:-stack)?|valkey|keydb|dragonfly|influxdb|couchdb|clickhouse|elasticsearch|opensearch|cassandra|neo4j|cockroach|mssql)(?:-server)?$/;

function runsKnownServer(service: DesiredService): boolean {
  const { image, oneShot } = service;
  // A migration or a tool often uses the server's image only for the client program in it.
  if (oneShot || (hasField(service, /^entrypoint/) && !hasField(service, /^volumes/))) return false;
  return (
    guessClientKind(image) !== undefined || OTHER_IMAGES.test(getImageName(image)) || /\bmssql\/server\b/.test(image)
  );
}

/** Lists the services that `stack` declares as databases, or that run a known database image. */
export function listDatabaseServers(desired: Desired, stack: LoadedStack | undefined): readonly DesiredService[] {
  const declared = stack ? listDatabases(stack).map(({ service }) => service) : [];
  return desired.services.filter((service) => declared.includes(service.name) || runsKnownServer(service));
}

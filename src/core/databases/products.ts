// Says what the name of an image tells about the database product in it.
import { getImageName } from '../protect/classify.ts';
import type { DesiredService } from '../state/desired.ts';

/** An application often uses one of these servers beside its SQLite file. */
export const isCacheOrIndex = (image: string): boolean =>
  /redis|valkey|keydb|dragonfly|search/.test(getImageName(image));

type NamedService = Pick<DesiredService, 'name' | 'image'>;

const matchesLoosely = (pattern: RegExp, { name, image }: NamedService): boolean =>
  pattern.test(name) || pattern.test(image.replace(/@.*/, ''));

/** Whether a service may store data for others. A wrong match only adds a name to what a signer reads. */
export const mayStoreForOthers = (service: NamedService): boolean =>
  matchesLoosely(
    /postg|maria|sql|mongo|redis|valkey|elastic|opensearch|clickhouse|minio|database|db(?![a-z])|(?:^|\/)pg/i,
    service,
  );

/** Whether a drill may need a copy of the service. A needless copy does less harm than a missing one. */
export const mayBeDatabase = (service: NamedService): boolean =>
  matchesLoosely(/postg|maria|sql|mongo|redis|valkey|database|db(?![a-z])|^pg/i, service);

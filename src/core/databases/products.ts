// Says what each database product is, and recognises it in an image. Each question has its own way of matching, because
// a wrong answer has a different cost: one stops a service, and another only adds a name to a warning.
import { getImageName } from '../images/image-name.ts';
import type { DesiredService } from '../state/desired.ts';
import type { Product, Trait } from './recipe.ts';
import { DATABASE_KINDS, type DatabaseKind, RECIPES } from './recipes.ts';

const SERVER = '(?:-server)?';

const PRODUCTS: readonly (Product & { readonly client?: DatabaseKind })[] = [
  ...DATABASE_KINDS.flatMap((client) => RECIPES[client].products.map((product) => ({ ...product, client }))),
  { names: ['mongodb'], ending: `(?:-community|-enterprise)?${SERVER}`, traits: ['server', 'storage'] },
  {
    names: ['mongo', 'influxdb', 'couchdb', 'clickhouse', 'cassandra', 'neo4j', 'mssql'],
    ending: SERVER,
    traits: ['server', 'storage'],
  },
  { names: ['redis'], ending: `(?:-stack)?${SERVER}`, traits: ['server', 'storage', 'cache'] },
  { names: ['valkey', 'keydb', 'elasticsearch', 'opensearch'], ending: SERVER, traits: ['server', 'storage', 'cache'] },
  { names: ['dragonfly'], ending: SERVER, traits: ['server', 'cache'] },
  { names: ['cockroach'], ending: SERVER, traits: ['server'] },
  { names: ['meilisearch'], traits: ['storage', 'cache'] },
];

export const listProductNames = (trait: Trait): readonly string[] =>
  PRODUCTS.flatMap(({ names, traits }) => (traits.includes(trait) ? names : []));

const SERVER_IMAGES = PRODUCTS.flatMap(({ names, ending = '', client, traits }) =>
  traits.includes('server') ? { pattern: new RegExp(`^(?:${names.join('|')})${ending}$`), client } : [],
);

const findServer = (image: string) => SERVER_IMAGES.find(({ pattern }) => pattern.test(getImageName(image)));

/** The match is exact, because a restore stops the clients of a server. Microsoft's image is named just `server`. */
export const isServerImage = (image: string): boolean =>
  findServer(image) !== undefined || /\bmssql\/server\b/.test(image);

/** It accepts more images than `findDumpedKind`, since a client needs less than a dump. */
export const guessClientKind = (image: string): DatabaseKind | undefined => findServer(image)?.client;

export const findDumpedKind = (image: string): DatabaseKind | undefined =>
  listProductNames('dumped').includes(getImageName(image)) ? guessClientKind(image) : undefined;

/** An application often uses such a server beside its SQLite file. Any name with `search` in it counts too. */
export const isCacheOrIndex = (image: string): boolean =>
  [...listProductNames('cache'), 'search'].some((name) => getImageName(image).includes(name));

const matchLoosely = (pattern: RegExp) => (service: Pick<DesiredService, 'name' | 'image'>) =>
  pattern.test(service.name) || pattern.test(service.image.replace(/@.*/, ''));

/** Whether a service may store data for others. A wrong match only adds a name to what a signer reads. */
export const mayStoreForOthers = matchLoosely(
  /postg|maria|sql|mongo|redis|valkey|elastic|opensearch|clickhouse|minio|database|db(?![a-z])|(?:^|\/)pg/i,
);

/** Whether a drill may need a copy of the service. A needless copy does less harm than a missing one. */
export const mayBeDatabase = matchLoosely(/postg|maria|sql|mongo|redis|valkey|database|db(?![a-z])|^pg/i);

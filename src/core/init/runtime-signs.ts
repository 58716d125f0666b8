// Weighs what a project's files say about the runtime that they are written for. Compose ignores Swarm's keys and Swarm
// ignores most of Compose's, so files collect stray keys of either kind.
import { asMap, mapValues } from '../json.ts';
import { basename } from '../spec/repository-path.ts';
import { PROJECT_KEYS, RefusedKey } from '../swarm/translate/key-table.ts';
import { findSwarmOnlyKeys } from '../swarm/translate/swarm-only-keys.ts';
import type { ComposeFiles, YamlMap } from './compose-files.ts';

const SWARM_FILE_NAME = /^docker-stack[._-]|(?:^|[._-])swarm[._-]/i;
const LOCAL_DRIVERS: readonly unknown[] = ['bridge', 'host', 'macvlan', 'ipvlan'];
const SERVICE_KEYS = asMap(asMap(PROJECT_KEYS['services'])['*']);
/** A Swarm stack deploys with these, but they have no effect there. */
const COMPOSE_KEYS = ['container_name', 'network_mode', 'profiles', 'devices', 'privileged'];
/** The weight of a sign which shows that only one of the two runtimes can run the project at all. */
const DECISIVE = 100;
const SWARM_WEIGHTS: Readonly<Record<string, number>> = { mode: 1, external: DECISIVE, template_driver: DECISIVE };
const SWARM_WEIGHT = 2;

export interface RuntimeSigns {
  /** The first sign of Swarm; null if there is none. */
  readonly swarmSign: string | null;
  /** Positive if the signs of Swarm outweigh those of Compose. */
  readonly balance: number;
}

export function weighRuntimeSigns(compose: ComposeFiles, files: readonly string[]): RuntimeSigns {
  const documents = files.flatMap((file) => compose.parse(file).documents);
  const keys = documents.flatMap(listSwarmKeys);
  const named = files.map(basename).find((name) => SWARM_FILE_NAME.test(name));
  const kinds = new Set(keys.map((path) => String(path.at(-1))));
  const weight = [...kinds].reduce((sum, kind) => sum + (SWARM_WEIGHTS[kind] ?? SWARM_WEIGHT), named ? DECISIVE : 0);
  return {
    swarmSign: keys[0] ? `it sets ${keys[0].join('.')}` : named ? `its file is named ${named}` : null,
    balance: weight - weighComposeSigns(documents),
  };
}

function listSwarmKeys(document: YamlMap): readonly (readonly (string | number)[])[] {
  // Unlike Compose's output, a file may have null in place of a map.
  const services = mapValues(asMap(document.services), (service) => ({ deploy: asMap(asMap(service).deploy) }));
  return findSwarmOnlyKeys({ ...document, services }).map(({ path }) => path);
}

function weighComposeSigns(documents: readonly YamlMap[]): number {
  const listAll = (section: string): readonly YamlMap[] =>
    documents.flatMap((document) => Object.values(asMap(document[section])).map(asMap));
  const services = listAll('services');
  const isRefused = (service: YamlMap): boolean =>
    Object.keys(service).some((key) => SERVICE_KEYS[key] instanceof RefusedKey) ||
    Boolean(service.build && !service.image);
  if (
    services.some(isRefused) ||
    listAll('networks').some((net) => !net.external && LOCAL_DRIVERS.includes(net.driver))
  )
    return DECISIVE - 1;
  const isDataFolder = (mount: unknown): boolean => /^\.[^:]*:[^:]+(?::rw)?$/.test(String(mount));
  return [
    ...COMPOSE_KEYS.map((key) => services.some((service) => service[key])),
    services.some(({ depends_on: dependencies }) => Object.keys(asMap(dependencies)).length > 0),
    services.some(({ volumes }) => [volumes].flat().some(isDataFolder)),
    documents.some(({ name, include }) => name || include),
  ].filter(Boolean).length;
}

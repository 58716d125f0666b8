// All batches. Each has two files in test/release, one for each pair of engine and Compose.
import type { Batch } from '../project.ts';
import { OPTIONAL_SERVICES, SEVERAL_FILES } from './composition.ts';
import { BUILDS, PROCESSES } from './containers.ts';
import { NETWORKS } from './networks.ts';
import { DEPENDENCIES, NAMESPACES, SHARED_VOLUMES } from './references.ts';
import { MOUNTED_FILES, STORAGE } from './storage.ts';

export const BATCHES: Readonly<Record<string, Batch>> = {
  builds: BUILDS,
  dependencies: DEPENDENCIES,
  'mounted-files': MOUNTED_FILES,
  namespaces: NAMESPACES,
  networks: NETWORKS,
  'optional-services': OPTIONAL_SERVICES,
  processes: PROCESSES,
  'several-files': SEVERAL_FILES,
  'shared-volumes': SHARED_VOLUMES,
  storage: STORAGE,
};

export const PROJECTS = Object.values(BATCHES).flatMap(({ projects }) => projects);

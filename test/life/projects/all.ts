// All batches. Each has two files in test/release, one for each pair of engine and Compose.
import type { Batch } from '../project.ts';
import { OPTIONAL_SERVICES, PROFILES, SEVERAL_FILES } from './composition.ts';
import { BUILDS, PROCESSES } from './containers.ts';
import { NETWORKS } from './networks.ts';
import { DATA_CONTAINERS, DEPENDENCIES, NAMESPACES, SHARED_VOLUMES } from './references.ts';
import { MOUNT_OPTIONS, MOUNTED_FILES, STORAGE } from './storage.ts';

export const BATCHES: Readonly<Record<string, Batch>> = {
  builds: BUILDS,
  'data-containers': DATA_CONTAINERS,
  dependencies: DEPENDENCIES,
  'mount-options': MOUNT_OPTIONS,
  'mounted-files': MOUNTED_FILES,
  namespaces: NAMESPACES,
  networks: NETWORKS,
  'optional-services': OPTIONAL_SERVICES,
  processes: PROCESSES,
  profiles: PROFILES,
  'several-files': SEVERAL_FILES,
  'shared-volumes': SHARED_VOLUMES,
  storage: STORAGE,
};

export const PROJECTS = Object.values(BATCHES).flatMap(({ projects }) => projects);

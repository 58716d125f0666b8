// The check before a container is created or started. Each rule only reads, and lists what the changes would take away.

import type { Stake } from '../../core/start-check/stake.ts';
import { dropAccepted } from '../accepted-stakes.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { listCoveredWrites } from '../storage/covered-data.ts';
import { listArchivedData } from './archived-stack.ts';
import { listContainerData } from './data-in-container.ts';
import { listLeftData } from './left-data.ts';
import { listMissingData } from './missing-data.ts';
import { listOlderImages } from './older-image.ts';
import { listRenamedHosts } from './renamed-host.ts';
import { listSecondServers } from './second-server.ts';
import { listLostSettings } from './takeover-settings.ts';
import { listUnpinnedData } from './unpinned-data.ts';
import { listValueStakes } from './values.ts';

export type StartRule = (deps: Dependencies, evaluated: EvaluatedStack) => Promise<readonly Stake[]>;

/** The order decides which error code a hold with several stakes has. */
const RULES: readonly StartRule[] = [
  listMissingData,
  listLeftData,
  listUnpinnedData,
  listCoveredWrites,
  listRenamedHosts,
  listLostSettings,
  listValueStakes,
  listContainerData,
  listSecondServers,
  listOlderImages,
  listArchivedData,
];

export async function listStakes(deps: Dependencies, evaluated: EvaluatedStack): Promise<readonly Stake[]> {
  // A sandbox has only copies of data, and the live stack's own check has judged its update.
  if (evaluated.diff.changes.length === 0 || evaluated.resolved.desired.sandbox) return [];
  return dropAccepted(deps, evaluated, (await Promise.all(RULES.map((rule) => rule(deps, evaluated)))).flat());
}

// Repeats the start check right before containers change. Since the plan, images may have been pulled, empty storage may
// have been written to, and `docker compose down --volumes` removes the volumes after the containers.

import type { Stake } from '../../core/start-check/stake.ts';
import type { StorageReview } from '../../core/storage/review.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { Confirmation } from '../storage/copied-data.ts';
import { reviewStorage } from '../storage/review-storage.ts';
import { recheckWatchedData } from '../storage/vanished-data.ts';
import { listStakes } from './rules.ts';

/** Records the data that has vanished meanwhile. `deps` are those of the stack's node. */
export async function lookAgain(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  confirmation?: Confirmation,
): Promise<{ readonly stakes: readonly Stake[]; readonly storage: StorageReview }> {
  const watchUpdate = await recheckWatchedData(deps, evaluated, 'changing');
  const storage = await reviewStorage(deps, evaluated, confirmation);
  return { stakes: await listStakes(deps, { ...evaluated, watchUpdate, storage }), storage };
}

// The hook action `sleep` waits for a fixed time.
import { formatDuration, parseDuration } from '../../spec/duration.ts';
import type { ActionDefinition } from './definition.ts';

export type SleepBody = { readonly kind: 'sleep'; readonly ms: number };

export const SLEEP: ActionDefinition<SleepBody> = {
  needs: 'nothing',
  isWait: true,
  changesData: false,
  mayMigrate: false,
  isRepeatable: true,
  build: ({ sleep }) => ({ kind: 'sleep', ms: parseDuration(sleep) ?? 0 }),
  describe: ({ ms }) => `sleep ${formatDuration(ms)}`,
  listServices: () => [],
  needsRunning: () => false,
  findProgram: () => null,
};

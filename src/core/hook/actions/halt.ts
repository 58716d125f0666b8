// The hook action `halt` skips the rest of the sequence, and the phase succeeds.
import type { ActionDefinition } from './definition.ts';

export type HaltBody = { readonly kind: 'halt'; readonly reason: string };

export const HALT: ActionDefinition<HaltBody> = {
  needs: 'nothing',
  isWait: false,
  changesData: false,
  mayMigrate: false,
  isRepeatable: true,
  build: ({ halt }) => ({ kind: 'halt', reason: halt === true ? '' : halt }),
  describe: ({ reason }) => (reason === '' ? 'halt' : `halt: ${reason}`),
  listServices: () => [],
  needsRunning: () => false,
  findProgram: () => null,
};

// The hook action `wait-healthy` waits until some or all services are healthy.
import type { ActionDefinition } from './definition.ts';

export type WaitHealthyBody = { readonly kind: 'wait-healthy'; readonly services: readonly string[] | null };

export const WAIT_HEALTHY: ActionDefinition<WaitHealthyBody> = {
  needs: 'services',
  isWait: true,
  changesData: false,
  mayMigrate: false,
  isRepeatable: true,
  build: ({ 'wait-healthy': named }) => ({ kind: 'wait-healthy', services: named === true ? null : [named].flat() }),
  describe: ({ services }) => `wait until ${services === null ? 'all services are' : services.join(', ')} healthy`,
  // If a single service is written without a list, the position falls back to the whole value.
  listServices: ({ services }) =>
    (services ?? []).map((service, index) => ({ service, path: ['wait-healthy', index] })),
  needsRunning: ({ services }, service) => services?.includes(service) ?? true,
  findProgram: () => null,
};

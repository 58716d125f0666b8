// The hook action `scale` sets replica counts until the phase ends. It triggers no hooks of its own.
import type { ActionDefinition } from './definition.ts';

/** A replica count, or a runtime ref that resolves to one. */
export type ScaleTarget = number | string;
export type ScaleBody = { readonly kind: 'scale'; readonly targets: Readonly<Record<string, ScaleTarget>> };

export const SCALE: ActionDefinition<ScaleBody> = {
  needs: 'services',
  isWait: false,
  changesData: false,
  mayMigrate: false,
  isRepeatable: true,
  build: ({ scale }) => ({ kind: 'scale', targets: scale }),
  describe: ({ targets }) =>
    `scale ${Object.entries(targets)
      .map(([service, target]) => `${service} to ${target}`)
      .join(', ')}`,
  listServices: ({ targets }) =>
    Object.keys(targets).map((service) => ({ service, path: ['scale', service], of: 'key' })),
  needsRunning: () => false,
  findProgram: () => null,
};

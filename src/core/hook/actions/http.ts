// The hook action `http` sends a request from the controller.
import { type HttpCall, toHttpCall } from '../job.ts';
import type { ActionDefinition } from './definition.ts';

export type HttpBody = { readonly kind: 'http'; readonly call: HttpCall };

export const HTTP: ActionDefinition<HttpBody> = {
  needs: 'nothing',
  isWait: false,
  changesData: true,
  mayMigrate: false,
  isRepeatable: false,
  build: ({ http }) => ({ kind: 'http', call: toHttpCall(http) }),
  describe: ({ call }) => `${call.method} ${call.url}`,
  listServices: () => [],
  needsRunning: () => false,
  findProgram: ({ call }) => ({ context: 'http', call }),
};

// The hook action `exec` runs a command in a running container of a service.
import { normalizeJobEnvironment } from '../job.ts';
import { splitCommand } from '../split-command.ts';
import type { ActionDefinition } from './definition.ts';

export type ExecBody = {
  readonly kind: 'exec';
  readonly service: string;
  readonly command: readonly string[];
  readonly user: string | null;
  readonly environment: Readonly<Record<string, string>>;
};

export const EXEC: ActionDefinition<ExecBody> = {
  needs: 'container',
  isWait: false,
  changesData: true,
  mayMigrate: true,
  isRepeatable: false,
  build: ({ exec }) => ({
    kind: 'exec',
    service: exec.service,
    command: splitCommand(exec.command),
    user: exec.user ?? null,
    environment: normalizeJobEnvironment(exec.environment),
  }),
  describe: ({ service, command }) => `exec in ${service}: ${command.join(' ')}`,
  listServices: ({ service }) => [{ service, path: ['exec', 'service'] }],
  needsRunning: (action, service) => action.service === service,
  findProgram: (action) => ({ ...action, context: 'exec' }),
};

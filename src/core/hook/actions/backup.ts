// The hook action `backup` backs up the stack. It triggers no hooks of its own.
import type { ActionDefinition } from './definition.ts';

export type BackupBody = { readonly kind: 'backup'; readonly reason: string };

export const BACKUP: ActionDefinition<BackupBody> = {
  needs: 'services',
  isWait: false,
  changesData: false,
  mayMigrate: false,
  isRepeatable: false,
  build: ({ backup }) => ({ kind: 'backup', reason: backup === true ? '' : backup.reason }),
  describe: () => 'backup',
  listServices: () => [],
  needsRunning: () => false,
  findProgram: () => null,
};

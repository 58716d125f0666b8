// Reads the backup settings that a stack's app declares.
import { readAppBackup as readBackup } from '../../core/render/app/render-app.ts';
import type { Backup } from '../../core/spec/kinds/backup.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';

/** Returns the app's backup.yaml, or null if there is none. Throws InvalidStack if the file is invalid. */
export function loadBackupSpec(stack: LoadedStack): Backup | null {
  const parsed = stack.layout.kind === 'app' ? readBackup(stack.layout.app) : null;
  if (parsed?.value === null) throw new InvalidStack(parsed.diagnostics);
  return parsed?.value ?? null;
}

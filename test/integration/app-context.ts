import { createBackupAction } from '../../src/operations/backup/backup.ts';
import { createCoverageCheck } from '../../src/operations/backup/unarchived-data.ts';
import { OperationContext } from '../../src/operations/context.ts';
import type { Dependencies } from '../../src/operations/dependencies.ts';
import { createRehearseAction } from '../../src/operations/rehearse/gate.ts';

/** Returns a context like that of the CLI, in which a deploy can rehearse and back up as `safeUpdates` demands. */
export function createAppContext(deps: Dependencies): OperationContext {
  const ctx = new OperationContext(deps);
  ctx.createArchive = createBackupAction(ctx);
  ctx.findUnarchivedData = createCoverageCheck(ctx);
  ctx.rehearseUpdate = createRehearseAction(ctx);
  return ctx;
}

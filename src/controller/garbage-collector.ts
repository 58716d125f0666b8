// Removes a node's job containers and pre-restore data whose retention period has ended.

import { removeExpiredHookJobs } from '../operations/hooks/job-cleanup.ts';
import { removeUnusedBuiltImages } from '../operations/images/built-images.ts';
import { removeExpiredData } from '../operations/restore/retained-data.ts';
import { FLEET } from './fleet-status.ts';
import type { NodeMonitor } from './node-monitor.ts';
import type { ControllerScope } from './scope.ts';

export async function collectGarbage({ ctx, reporter, stop }: ControllerScope, monitor: NodeMonitor): Promise<void> {
  try {
    for (const name of await removeExpiredHookJobs(ctx, stop)) reporter.log(`removed the job container ${name}`);
  } catch (error) {
    monitor.reportError(error);
  }
  try {
    for (const name of await removeExpiredData(ctx, stop))
      reporter.emit(
        FLEET,
        'info',
        'KeptDataRemoved',
        `removed the pre-restore data ${name}: its retention period ended`,
      );
  } catch (error) {
    reporter.logInternalError('removing expired pre-restore data', error);
  }
  await removeUnusedBuiltImages(ctx, stop, (stack, message) => reporter.log(message, { stack }));
}

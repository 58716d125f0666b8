// Keeps commands away from a state directory that a bootstrap has not finished.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { Fault } from '../../core/fault.ts';

export const getUnfinishedDir = (stateDir: string): string => join(stateDir, 'unfinished-bootstrap');

export function assertBootstrapFinished(stateDir: string): void {
  if (existsSync(getUnfinishedDir(stateDir)))
    throw new Fault('BOOTSTRAP_UNFINISHED', `a bootstrap into ${stateDir} is running, or was interrupted`);
}

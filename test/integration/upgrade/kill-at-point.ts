// Preloaded with `node --import`: sends the process SIGKILL as soon as it has stored the point named in KILL_AT.
// KILL_STACK names the live stack, because a rehearsal stores the same points for its copy.
import { StatementSync } from 'node:sqlite';
import type { RestoreRecord } from '../../../src/state/records/restore.ts';
import { KILL_POINTS, REHEARSING } from './kill-points.ts';

const { KILL_AT = '', KILL_STACK } = process.env;
const isReached = (record: RestoreRecord): unknown =>
  record.plan.target === KILL_STACK ? KILL_POINTS[KILL_AT]?.(record) : KILL_AT === REHEARSING;
const { run } = StatementSync.prototype;

StatementSync.prototype.run = function (this: StatementSync, ...args: unknown[]) {
  const [key, body] = args;
  // Transactions are synchronous, so the signal follows the commit.
  if (String(key).startsWith('restore/') && typeof body === 'string' && isReached(JSON.parse(body)))
    queueMicrotask(() => process.kill(process.pid, 'SIGKILL'));
  return Reflect.apply(run, this, args);
};

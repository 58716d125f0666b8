// Preloaded with `node --import`: sends the process SIGKILL as soon as it has stored the point named in KILL_AT.
import { StatementSync } from 'node:sqlite';
import { KILL_POINTS } from './kill-points.ts';

const isReached = KILL_POINTS[process.env['KILL_AT'] ?? ''];
const { run } = StatementSync.prototype;

StatementSync.prototype.run = function (this: StatementSync, ...args: unknown[]) {
  const [key, body] = args;
  // Transactions are synchronous, so the signal follows the commit.
  if (String(key).startsWith('restore/') && typeof body === 'string' && isReached?.(JSON.parse(body)))
    queueMicrotask(() => process.kill(process.pid, 'SIGKILL'));
  return Reflect.apply(run, this, args);
};

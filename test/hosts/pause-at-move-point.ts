// Preloaded into a controller with `node --import`: stops the process with SIGSTOP at the point named in PAUSE_AT.
// A test that polled the state instead would miss the short steps on a busy machine.
import { StatementSync } from 'node:sqlite';
import { MOVE_POINTS, type MovePoint, type MovePointName } from './move-points.ts';

const point: MovePoint = MOVE_POINTS[process.env['PAUSE_AT'] as MovePointName];
const { run } = StatementSync.prototype;

StatementSync.prototype.run = function (this: StatementSync, ...args: unknown[]) {
  const [key, body] = args;
  const isRecord = typeof key === 'string' && key.startsWith(point.keyPrefix) && typeof body === 'string';
  if (isRecord && point.matches(JSON.parse(body))) {
    StatementSync.prototype.run = run;
    // Transactions are synchronous, so this runs after the commit.
    queueMicrotask(() => process.kill(process.pid, 'SIGSTOP'));
  }
  return Reflect.apply(run, this, args);
};

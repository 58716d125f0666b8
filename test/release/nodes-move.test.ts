// Moves a database to another node, also while the controller is killed at each of ten points.
import { describe, it } from 'vitest';
import { PLAIN, PROTECTED } from '../protect.ts';
import {
  ALL_POINTS,
  expectCompleteMove,
  fleet,
  startMove,
  startPausingAt,
  useHosts,
  waitForPause,
} from './moved-database.ts';

useHosts();

describe('a move loses no acknowledged row and never has two writers', () => {
  // The generated histories have such a move too.
  it('without a failure, on plain settings', async () => {
    await startMove(PLAIN);
    await expectCompleteMove();
  });

  it('with the controller killed at each point', { timeout: 1_200_000 }, async () => {
    await startMove(PROTECTED, ALL_POINTS[0]);
    for (const point of ALL_POINTS.slice(1)) {
      await fleet.killController();
      startPausingAt(point);
      await waitForPause(point);
    }
    await fleet.killController();
    fleet.startController();
    await expectCompleteMove();
  });
});

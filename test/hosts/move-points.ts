// The points at which tests interrupt a move. Each is the first write of a matching record to the state.
import type { CloneRecord } from '../../src/state/records/clone.ts';
import type { RestoreRecord } from '../../src/state/records/restore.ts';

export interface MovePoint {
  /** The node that the move works on next. */
  readonly node: 'source' | 'target';
  readonly keyPrefix: string;
  readonly matches: (record: Partial<CloneRecord & RestoreRecord>) => boolean;
}

export const MOVE_POINTS = {
  'backup-start': { node: 'source', keyPrefix: 'clone/', matches: (move) => typeof move.backupAtMs === 'number' },
  'source-stop': { node: 'source', keyPrefix: 'quiesced/', matches: () => true },
  'backup-end': { node: 'source', keyPrefix: 'clone/', matches: (move) => typeof move.archive === 'string' },
  'restore-start': { node: 'target', keyPrefix: 'restore/', matches: () => true },
  'first-volume': { node: 'target', keyPrefix: 'restore/', matches: ({ staged = [] }) => staged.length > 0 },
  staged: { node: 'target', keyPrefix: 'restore/', matches: ({ phase }) => phase === 'staged' },
  'data-switch': { node: 'target', keyPrefix: 'restore/', matches: ({ phase }) => phase === 'booted' },
  'target-deploy': { node: 'target', keyPrefix: 'restore/', matches: ({ phase }) => phase === 'switched' },
  'target-ready': { node: 'target', keyPrefix: 'restore/', matches: ({ phase }) => phase === 'deployed' },
  'source-removal': { node: 'source', keyPrefix: 'clone/', matches: (move) => move.switchedAtMs !== undefined },
} satisfies Record<string, MovePoint>;

export type MovePointName = keyof typeof MOVE_POINTS;

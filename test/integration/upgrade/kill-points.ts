// The stored states of an upgrade at which a test kills the controller.
import type { RestoreRecord } from '../../../src/state/records/restore.ts';

type Point = (record: RestoreRecord) => unknown;

const atMove =
  (index: number, state: string): Point =>
  (record) =>
    record.switch?.moves[index]?.state === state;

/** After these, the next controller returns to the old version. */
export const RETURNING = {
  'new server prepared': ({ phase }) => phase === 'staged',
  'users recorded': (record) => record.switch?.users.length,
  'old server stopped': ({ stoppedServer }) => stoppedServer,
  replaying: ({ items }) => items['rows'],
} satisfies Record<string, Point>;

/** The rehearsal has begun to restore its copy. No state of the upgrade itself shows that. */
export const REHEARSING = 'rehearsing';

/** After these it continues, so one upgrade can meet them all, in this order. */
export const CONTINUING = {
  begun: ({ phase }) => phase === 'begun',
  'backed up': ({ safetyArchive }) => safetyArchive,
  [REHEARSING]: () => false,
  'new server running': ({ liveUses }) => liveUses,
  'rows verified': ({ phase }) => phase === 'booted',
  'moving the old files': atMove(0, 'renaming'),
  'old files moved': atMove(0, 'renamed'),
  'moving the new files': atMove(1, 'renaming'),
  'new files moved': atMove(1, 'renamed'),
  switched: ({ phase }) => phase === 'switched',
  serving: ({ items }) => items['downtime'],
  deployed: ({ items, plan }) => items[plan.target],
  done: ({ phase }) => phase === 'done',
} satisfies Record<string, Point>;

export const KILL_POINTS: Record<string, Point> = {
  ...RETURNING,
  ...CONTINUING,
  'rolling back': ({ phase }) => phase === 'back',
};

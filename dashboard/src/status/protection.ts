// Names and colours the answer to whether a stack's data is protected.
import type { Protection } from '../../../src/operations/protection/protection.ts';
import type { Appearance } from './stack-status.ts';

export type Rating = Protection['state'] | 'removed' | 'unknown' | 'not-deployed';

/** In the order of the backups page: problems first. */
export const PROTECTION: Readonly<Record<Rating, Appearance>> = {
  failing: { label: 'Failing', tone: 'bad' },
  overdue: { label: 'Overdue', tone: 'bad' },
  damaged: { label: 'Archive damaged', tone: 'bad' },
  'drill-failed': { label: 'Drill failed', tone: 'bad' },
  never: { label: 'Never backed up', tone: 'warn' },
  pending: { label: 'No backup yet', tone: 'warn' },
  removed: { label: 'Archive missing', tone: 'warn' },
  stale: { label: 'No recent backup', tone: 'warn' },
  misdated: { label: 'Dated in the future', tone: 'warn' },
  'key-unsaved': { label: 'Key not saved', tone: 'warn' },
  partial: { label: 'Partial', tone: 'warn' },
  unproven: { label: 'Dump unproven', tone: 'warn' },
  'drill-overdue': { label: 'Drill overdue', tone: 'warn' },
  unverified: { label: 'Unverified', tone: 'warn' },
  'not-copied': { label: 'Replica behind', tone: 'warn' },
  'not-pruned': { label: 'Space not freed', tone: 'warn' },
  unknown: { label: 'Unknown', tone: 'neutral' },
  ok: { label: 'Backed up', tone: 'good' },
  'not-deployed': { label: 'Not deployed', tone: 'neutral' },
  off: { label: 'Opted out', tone: 'neutral' },
  'no-data': { label: 'No data', tone: 'neutral' },
};

// Names one run of a hook phase, in the journal and in the history alike.
import type { HookRecord } from '../status/event.ts';

export const toHookRunId = ({ phase, startedAtMs }: Pick<HookRecord, 'phase' | 'startedAtMs'>): string =>
  `${phase}-${startedAtMs}`;

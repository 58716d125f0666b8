// Classifies hook phases as running before or after their operation.
import type { HookPhase } from '../spec/kinds/hooks.ts';

export type { HookPhase } from '../spec/kinds/hooks.ts';
export { PHASES } from '../spec/kinds/hooks.ts';

/** A pre phase runs before the operation changes anything, so a newer revision can still supersede it. */
export const isPrePhase = (phase: HookPhase): boolean => phase.startsWith('pre_');

// Describes a stack's hooks at the newest commit, without using the engine or the vault.
import type { HookAction } from '../../core/hook/action.ts';
import type { HookPhase } from '../../core/hook/phase.ts';
import { replaceTokens } from '../../core/render/secrets/token.ts';

export interface PhaseActions {
  readonly phase: HookPhase;
  readonly actions: readonly HookAction[];
}

/** Returns a deep copy in which every secret placeholder is replaced by its reference. */
export function showSecretRefs<T>(value: T): T {
  if (typeof value === 'string') return replaceTokens(value, (ref) => ref) as T;
  if (Array.isArray(value)) return value.map(showSecretRefs) as T;
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, showSecretRefs(item)])) as T;
}

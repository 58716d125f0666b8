// Says which action may run in which hook phase.
import type { ActionVerb, HookPhase } from '../spec/kinds/hooks.ts';
import { ACTION_DEFINITIONS } from './actions/registry.ts';

/** The phases in which the stack's containers may not be running, which rules out `exec`. */
const PHASES_WITHOUT_EXEC: ReadonlySet<HookPhase> = new Set([
  'pre_install',
  'post_uninstall',
  'pre_restore',
  'pre_recover',
  'pre_rollback',
]);
/** The phases in which the stack is not installed. */
const PHASES_WITHOUT_SERVICES: ReadonlySet<HookPhase> = new Set(['pre_install', 'post_uninstall']);

/** Returns why an action cannot run in a phase, or null if it can. */
export function checkActionPhase(phase: HookPhase, verb: ActionVerb, context: string | null): string | null {
  if (verb === 'rehearse') return phase === 'pre_update' ? null : 'only an update can be rehearsed';
  const needs = context === 'exec' ? 'container' : ACTION_DEFINITIONS[verb].needs;
  if (needs === 'container')
    return PHASES_WITHOUT_EXEC.has(phase)
      ? `exec needs a running container, and the stack may have none in ${phase}`
      : null;
  if (needs === 'services') return PHASES_WITHOUT_SERVICES.has(phase) ? `the stack has no services in ${phase}` : null;
  return null;
}

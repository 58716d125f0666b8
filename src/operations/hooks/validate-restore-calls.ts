// Warns of the HTTP actions in `pre_restore` that call their own stack, which a restore may have stopped by then.
import { flattenActions, isHttpAction } from '../../core/hook/action.ts';
import { findCalledService } from '../../core/hook/own-calls.ts';
import { renderHooks } from '../../core/render/hooks.ts';
import type { Diagnostic } from '../../core/spec/diagnostic.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Dependencies } from '../dependencies.ts';
import { getNodeFacts } from '../nodes/node-facts.ts';
import type { Resolved } from '../resolve/resolved.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { type HookField, locateHookField } from './locate-field.ts';

const PHASE = 'pre_restore';

/** An action with `on_failure: continue` cannot fail a restore, so it causes no warning. */
export async function validateRestoreCalls(
  deps: Dependencies,
  stack: LoadedStack,
  snapshot: FleetSnapshot,
  resolved: Resolved,
): Promise<readonly Diagnostic[]> {
  const nodeHosts = Object.values(getNodeFacts(deps, stack.node));
  const diagnostics: Diagnostic[] = [];
  for (const action of flattenActions(renderHooks(stack, snapshot.fleet.stacks, PHASE).actions)) {
    if (!isHttpAction(action) || action.onFailure === 'continue') continue;
    const service = findCalledService(action, resolved.desired, await resolved.project(), nodeHosts);
    if (service === null) continue;
    const field: HookField = { in: 'action', phase: PHASE, id: action.id, path: [action.kind], of: 'key' };
    diagnostics.push({
      severity: 'warning',
      code: 'HOOK_CALLS_STOPPED_STACK',
      summary: `action ${action.id} of ${PHASE} calls the stack's own service \`${service}\`, which a restore may have stopped by then`,
      detail:
        'the service is down if it uses the restored data or has crashed, and the archive then needs `--hooks skip`',
      help: 'move the action to post_restore, or give it `on_failure: continue`',
      place: (await locateHookField(deps, stack, snapshot, field)) ?? stack.place,
      stack: stack.name,
    });
  }
  return diagnostics;
}

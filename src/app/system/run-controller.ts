// Runs the controller in this process.
import { Controller } from '../../controller/controller.ts';
import type { Log } from '../../core/status/log-entry.ts';
import type { Observer } from '../../engine/observer.ts';
import type { OperationContext } from '../../operations/context.ts';

export function createController(
  ctx: OperationContext,
  options: {
    readonly pollMs: number;
    readonly intervalMs: number;
    readonly log: Log;
    readonly progress?: (stack: string) => Observer;
  },
): Controller {
  return new Controller({ deps: ctx.deps, ...options });
}

// The interface of the manual commands that act on a running stack, and its implementation for each runtime.
import { DEFAULT_RUNTIME, type RuntimeKind } from '../../core/state/placement.ts';
import { findInInventory } from '../../state/inventory.ts';
import type { OperationContext } from '../context.ts';
import { changeComposeRunState } from './compose/control.ts';
import { readComposeLogs } from './compose/logs.ts';
import type { LogRequest, RunStateChange, RunStateRequest } from './control-types.ts';
import { readSwarmLogs } from './swarm/logs.ts';
import { changeSwarmRunState } from './swarm/run-state.ts';

/** `ctx` is the context of the stack's node. */
interface StackControl {
  /** The caller holds the stack's lease. Throws NOT_FOUND if the stack has nothing to act on. */
  changeRunState(ctx: OperationContext, request: RunStateRequest): Promise<RunStateChange>;
  /** Returns false if the stack or service does not exist on the node. */
  readLogs(ctx: OperationContext, request: LogRequest): Promise<boolean>;
}

const CONTROLS: Readonly<Record<RuntimeKind, StackControl>> = {
  compose: { changeRunState: changeComposeRunState, readLogs: readComposeLogs },
  swarm: { changeRunState: changeSwarmRunState, readLogs: readSwarmLogs },
};

/** Returns the commands for the runtime that the stack was deployed with, whatever git declares now. */
export const getStackControl = (ctx: OperationContext, stack: string): StackControl =>
  CONTROLS[findInInventory(ctx.deps, stack)?.runtime ?? DEFAULT_RUNTIME];

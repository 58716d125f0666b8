// The supported runtimes. To add one, implement StackRuntime in its own folder and list it here.

import type { RuntimeKind } from '../../core/state/placement.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EngineObserver } from '../nodes/engine-observer.ts';
import { ComposeRuntime } from './compose/compose-runtime.ts';
import type { StackRuntime } from './stack-runtime.ts';
import { SwarmRuntime } from './swarm/swarm-runtime.ts';

type RuntimeClass = new (deps: Dependencies, observer: EngineObserver) => StackRuntime;

export const RUNTIMES: ReadonlyMap<RuntimeKind, RuntimeClass> = new Map<RuntimeKind, RuntimeClass>([
  ['compose', ComposeRuntime],
  ['swarm', SwarmRuntime],
]);

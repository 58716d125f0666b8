// Runs a controller for `commit.ts`, and reports each deploy's converge step. The engine is simulated, but the
// measured commits are resolved by the real Compose.
//   node bench/commit-controller.ts REPOSITORY STATE-DIRECTORY, with an IPC channel
import { setTimeout as sleep } from 'node:timers/promises';
import { openDependencies } from '../src/bootstrap/dependencies.ts';
import { keepHeapSmall } from '../src/cli/heap-limit.ts';
import { Controller } from '../src/controller/controller.ts';
import { OperationContext } from '../src/operations/context.ts';
import type { ContainerEngine } from '../src/ports/container-engine.ts';
import { openSimContainerEngine } from '../test/sim/docker/container-engine.ts';
import { SimWorld } from '../test/sim/docker/world.ts';
import { seedFleet } from './seed.ts';

/** `converging` names a stack. `ready` answers the ID of a commit, once every stack is Ready at it. */
export type ControllerReport = { readonly converging: string } | { readonly ready: string };

const report = (message: ControllerReport): void => void process.send!(message);

const [repository = '', stateDir = ''] = process.argv.slice(2);
const opened = await openDependencies({
  stateDir,
  source: { name: 'bench', url: repository, ref: 'main' },
  settleMs: 100,
  settleSamples: 2,
});
const simulated = openSimContainerEngine(new SimWorld({ clock: opened.clock }));
const names = await seedFleet(new OperationContext({ ...opened, engine: simulated }));
const engine: ContainerEngine = { ...simulated, resolve: (input) => opened.engine.resolve(input) };

keepHeapSmall();
const controller = new Controller({
  deps: { ...opened, engine },
  pollMs: 3_600_000,
  intervalMs: 3_600_000,
  log: () => {},
  progress: (stack) => ({
    onStepStart: (_phase, _target, step) => {
      if (step === 'converge') report({ converging: stack });
    },
  }),
});
await controller.start();

const isReadyAt = (stack: string, commit: string): boolean =>
  opened.store
    .conditions(stack)
    .some(({ type, status, revision }) => type === 'Ready' && status === 'True' && revision === commit);

process.on('message', async (commit: string) => {
  do await sleep(100);
  while (!names.every((stack) => isReadyAt(stack, commit)));
  report({ ready: commit });
});
process.on('disconnect', () => process.exit(0));
report({ ready: '' });

// Implements the Swarm port on a SimWorld. Its calls are recorded as `swarm.METHOD`, and can fail or crash like others.
import { once } from 'node:events';
import { toAbortFault } from '../../src/adapters/docker/api/client.ts';
import { toSwarmFault } from '../../src/adapters/docker/swarm/swarm-errors.ts';
import { Fault } from '../../src/core/fault.ts';
import type { Swarm } from '../../src/ports/swarm.ts';
import { readScript } from './docker/behaviour.ts';
import { readSimDigest } from './docker/images.ts';
import { CrashError, type SimWorld } from './docker/world.ts';
import { getTaskCommand } from './swarm-tasks.ts';

const ENGINE_MESSAGES = {
  'not-manager': 'This node is not a swarm manager.',
  'no-quorum': 'The swarm does not have a leader.',
};

export function openSimSwarm(world: SimWorld): Swarm {
  const { swarm } = world;
  let hasCrashed = false;

  function crash(): never {
    hasCrashed = true;
    throw new CrashError('the simulated process crashed during this call');
  }

  async function call<T>(
    method: keyof Swarm,
    target: string,
    signal: AbortSignal | undefined,
    effect: () => T,
  ): Promise<T> {
    await Promise.resolve();
    if (hasCrashed) throw new CrashError('the simulated process has already crashed');
    const { call: entry, trap } = world.recordCall(`swarm.${method}`, /^(create|update|remove)/.test(method), target);
    try {
      if (trap?.kind === 'crash' && trap.when === 'before') crash();
      if (signal?.aborted) throw toAbortFault(signal);
      if (trap?.kind === 'fault') throw trap.fault;
      if (!world.isReachable && !swarm.hasOtherManagers)
        throw new Fault('ENGINE_UNREACHABLE', 'cannot reach the simulated engine');
      swarm.advance();
      if (swarm.condition !== 'manager')
        throw toSwarmFault(new Fault('ENGINE_REFUSED', ENGINE_MESSAGES[swarm.condition]));
      const result = effect();
      if (trap?.kind === 'crash') crash();
      entry.outcome = 'done';
      return result;
    } catch (error) {
      entry.outcome = error instanceof CrashError ? 'crash' : 'fault';
      throw error;
    }
  }

  const findService = (id: string) => swarm.services.find(({ ID }) => ID === id);

  function resolveImage(reference: string) {
    const [tag = '', pinned] = reference.split('@');
    if (!world.registry.has(tag)) return null;
    return { digest: pinned ?? readSimDigest(world, tag), platforms: swarm.imagePlatforms };
  }

  return {
    observe: (signal) => call('observe', '', signal, () => swarm.observe()),
    listTasks: (signal) => call('listTasks', '', signal, () => swarm.observe().tasks),
    async watch(onChange, signal) {
      await call('watch', '', signal, onChange);
      swarm.listeners.add(onChange);
      if (!signal.aborted) await once(signal, 'abort');
      swarm.listeners.delete(onChange);
    },
    async readNodeId() {
      if (!world.isReachable) throw new Fault('ENGINE_UNREACHABLE', 'cannot reach the simulated engine');
      return swarm.localNodeId;
    },
    resolveImage: (reference, signal) => call('resolveImage', reference, signal, () => resolveImage(reference)),
    readRegistryDigest: (image, signal) => call('readRegistryDigest', image, signal, () => readSimDigest(world, image)),
    createService: (spec, signal) => call('createService', spec.Name, signal, () => swarm.createService(spec)),
    updateService: ({ ID, Version }, spec, signal) =>
      call('updateService', spec.Name, signal, () => {
        if (findService(ID)?.Version.Index !== Version.Index) return false;
        swarm.updateService(ID, () => spec);
        return true;
      }),
    removeService: (id, signal) =>
      call('removeService', findService(id)?.Spec.Name ?? id, signal, () => swarm.removeService(id)),
    createNetwork: (spec, signal) => call('createNetwork', spec.Name, signal, () => swarm.createNetwork(spec)),
    removeNetwork: (id, signal) => call('removeNetwork', id, signal, () => swarm.removeNetwork(id)),
    createFile: (kind, spec, content, signal) =>
      call('createFile', spec.Name, signal, () => swarm.createFile(kind, spec, content)),
    removeFile: (kind, id, signal) => call('removeFile', id, signal, () => swarm.removeFile(kind, id)),
    async *taskLogs(id, { tail, timestamps, signal }) {
      yield* await call('taskLogs', id, signal, () => {
        const task = swarm.tasks.find(({ ID }) => ID === id);
        if (!task) throw new Fault('ENGINE_REFUSED', `task ${id} not found`, { data: { status: 404 } });
        const lines = task.Status.ContainerStatus ? readScript(getTaskCommand(task)).lines : [];
        return lines
          .slice(Math.max(0, lines.length - tail))
          .map(({ line, atMs }) => (timestamps ? { ...line, atMs: Date.parse(task.CreatedAt) + atMs } : line));
      });
    },
  };
}

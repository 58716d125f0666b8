// Implements the JobRunner port on the simulated engine.

import { toAbortFault } from '../../../src/adapters/docker/api/client.ts';
import { composeLabel } from '../../../src/adapters/docker/api/objects.ts';
import { buildJobContainerSpec, isProjectUnder, jobLabels } from '../../../src/adapters/docker/jobs/container-spec.ts';
import { Fault } from '../../../src/core/fault.ts';
import type { LogLine } from '../../../src/ports/container-engine.ts';
import type { JobRunner } from '../../../src/ports/job-runner.ts';
import { isAlive, type SimContainer } from './engine-state.ts';
import type { SimWorld } from './world.ts';

const pollMs = 50;
const noLimits = {
  memoryBytes: 0,
  memoryReservationBytes: 0,
  nanoCpus: 0,
  cpuShares: 0,
  cpuset: '',
  pidsLimit: 0,
  restart: 'no',
};

export function openSimJobRunner(world: SimWorld): JobRunner {
  const { engine, clock } = world;

  async function assertReachable(signal: AbortSignal): Promise<void> {
    await Promise.resolve();
    if (signal.aborted) throw toAbortFault(signal);
    if (!world.isReachable) throw new Fault('ENGINE_UNREACHABLE', 'the simulated engine cannot be reached');
    engine.applyDueChanges();
  }

  const findContainer = (name: string): SimContainer | undefined =>
    engine.containers.get(name) ?? [...engine.containers.values()].find((container) => container.name === name);

  return {
    async start(input, signal) {
      await assertReachable(signal);
      if (findContainer(input.name)) return;
      for (const container of [...engine.containers.values()])
        if (
          container.spec.labels[jobLabels.owner] === input.owner &&
          container.spec.labels[composeLabel.project] === input.desired.project &&
          isProjectUnder(input.home, container.spec.labels)
        )
          engine.remove(container);
      const spec = buildJobContainerSpec(input);
      const imageId = engine.imageId(spec.image);
      if (imageId === null)
        throw new Fault('IMAGE_MISSING', `No such image: ${spec.image}`, { data: { image: spec.image } });
      const project = { [composeLabel.project]: input.desired.project };
      const networks = spec.networks.map((key) => {
        const name = spec.project.networks?.[key]?.name ?? `${input.desired.project}_${key}`;
        const hash = input.desired.networks.find((candidate) => candidate.key === key)?.hash ?? '';
        const labels = { ...project, [composeLabel.network]: key, [composeLabel.configHash]: hash };
        const network =
          engine.findNetwork(name) ??
          engine.addNetwork({ name, internal: spec.project.networks?.[key]?.internal === true, labels });
        return { name, id: network.id, aliases: [spec.name] };
      });
      for (const { key, source } of spec.mounts) {
        if (key === null || engine.volumes.has(source)) continue;
        const hash = input.desired.volumes.find((candidate) => candidate.key === key)?.hash ?? '';
        engine.addVolume(source, { ...project, [composeLabel.volume]: key, [composeLabel.configHash]: hash });
      }
      const container = engine.create({
        name: spec.name,
        image: spec.image,
        imageId,
        labels: spec.labels,
        command: [...(spec.entrypoint ?? []), ...(spec.command ?? [])],
        networks,
        mounts: spec.mounts.map(({ kind, source, target }) => ({
          kind,
          name: kind === 'volume' ? source : '',
          source: kind === 'bind' ? source : '',
          destination: target,
        })),
        ports: [],
        resources: noLimits,
        hasHealthcheck: false,
      });
      engine.start(container);
    },

    async watch(name, onLine, signal) {
      await assertReachable(signal);
      let linesRead = 0;
      for (;;) {
        const container = findContainer(name);
        if (!container) throw new Fault('ENGINE_REFUSED', `No such container: ${name}`, { data: { status: 404 } });
        const lines: readonly { readonly line: LogLine }[] = container.logs;
        for (; linesRead < lines.length; linesRead++) onLine(lines[linesRead]!.line);
        if (!isAlive(container)) return container.exitCode ?? -1;
        await clock.sleep(pollMs, signal).catch(() => {
          throw toAbortFault(signal);
        });
        await assertReachable(signal);
      }
    },

    attach: () => Promise.reject(new Error('the simulated engine has no terminals')),
    exec: () => Promise.reject(new Error('the simulated engine has no terminals')),

    async find(name, signal) {
      await assertReachable(signal);
      const container = findContainer(name);
      if (!container) return { kind: 'absent' };
      if (isAlive(container)) return { kind: 'running' };
      return container.state === 'created'
        ? { kind: 'created' }
        : { kind: 'ended', exitCode: container.exitCode ?? -1 };
    },

    async kill(name, signal) {
      await assertReachable(signal);
      const container = findContainer(name);
      if (container && isAlive(container)) engine.stop(container);
    },

    async remove(name, signal) {
      await assertReachable(signal);
      const container = findContainer(name);
      if (container) engine.remove(container);
    },

    async expired(home, nowMs, signal) {
      await assertReachable(signal);
      return [...engine.containers.values()]
        .filter((container) => jobLabels.ttl in container.spec.labels && isProjectUnder(home, container.spec.labels))
        .filter((container) => !isAlive(container) && container.state !== 'created')
        .filter((container) => container.finishedAtMs + Number(container.spec.labels[jobLabels.ttl]) <= nowMs)
        .map((container) => container.id);
    },

    close() {},
  };
}

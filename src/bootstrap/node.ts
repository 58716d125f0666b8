// Creates the adapters of one node. They share one resolved endpoint, so they cannot disagree about TLS.

import type { EngineHost } from '../adapters/docker/api/endpoint.ts';
import { openDockerEngine } from '../adapters/docker/docker-engine.ts';
import { openJobRunner } from '../adapters/docker/jobs/job-runner.ts';
import { createSharedPathCheck } from '../adapters/docker/shared-paths.ts';
import { type DockerSwarmOptions, openDockerSwarm } from '../adapters/docker/swarm/docker-swarm.ts';
import { openPayloads } from '../adapters/payload/payloads.ts';
import { redactor } from '../adapters/process/redact.ts';
import { run, spawnStream } from '../adapters/process/run.ts';
import type { Clock } from '../ports/clock.ts';
import type { EngineDisk } from '../ports/disks.ts';
import type { NodePorts } from '../ports/node.ts';
import { OWNER } from './lease-owner.ts';
import { type NodeDirectories, openNodeFiles } from './node-files.ts';
import type { DependencyOptions } from './options.ts';

export interface OpenNode {
  readonly ports: NodePorts;
  readonly disk: EngineDisk;
  checkSharedPaths(): Promise<void>;
  close(): Promise<void>;
}

/** Does not connect. The node's own settings are in `options.engines[name]`. */
export function openNode(
  name: string,
  host: EngineHost,
  options: DependencyOptions,
  directories: NodeDirectories,
  clock: Clock,
  managers: Pick<DockerSwarmOptions, 'otherManagers' | 'cluster'> = {},
): OpenNode {
  const redact = (text: string): string => redactor.redact(text);
  const isOnThisHost = (): Promise<boolean> => nodeFiles.ports.sharesFileSystem();
  const engine = openDockerEngine({ host, run, clock, redact, isOnThisHost, getHelpers: () => nodeFiles.helpers });
  const swarm = openDockerSwarm({ ...managers, host, run, redact, isOnThisHost });
  const nodeFiles = openNodeFiles(name, host, options, directories);
  const jobs = openJobRunner({ host, clock, up: engine.up });
  const helperImage = options.engines?.[name]?.helperImage ?? options.archives?.helperImage ?? null;
  const node = {
    name,
    helpers: nodeFiles.helpers,
    readLayout: nodeFiles.readLayout,
    sharesFileSystem: nodeFiles.ports.sharesFileSystem,
  };
  const payloads = openPayloads({ host, programs: { run, spawnStream }, helperImage, node, owner: OWNER });
  const checkSharedPaths = createSharedPathCheck(host, {
    ...directories,
    overlay: options.engines?.[name]?.overlay ?? directories.overlay,
  });
  return {
    ports: {
      engine: {
        ...engine,
        observe(options) {
          // The cached state of the node's files is dropped at each observation of the engine, so that a check for
          // drift never uses what an earlier check has read.
          nodeFiles.discardSnapshot();
          return engine.observe(options);
        },
        observeProject(...input) {
          nodeFiles.discardSnapshot();
          return engine.observeProject(...input);
        },
        up: (input) => checkSharedPaths().then(() => engine.up(input)),
      },
      swarm,
      jobs,
      payloads,
      ...nodeFiles.ports,
    },
    disk: nodeFiles.disk,
    checkSharedPaths,
    async close() {
      swarm.close();
      jobs.close();
      payloads.close();
      await nodeFiles.close();
      await engine.close();
    },
  };
}

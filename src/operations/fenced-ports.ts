// Declares which calls of each port an operation may still make after it has lost a lease. All other calls are refused
// ("fenced"), because another process may now be working on the stack.
import { fencePort, fenceStore } from '../state/fence.ts';
import type { Dependencies } from './dependencies.ts';

export function fenceDependencies(deps: Dependencies): Dependencies {
  const { store, engine, swarm, jobs, files, plaintextFiles, payloads, vault, net } = deps;
  return {
    ...deps,
    store: fenceStore(store),
    engine: fencePort(engine, {
      unfenced: [
        'info',
        'composeVersion',
        'observe',
        'observeProject',
        'observeImages',
        'findImageId',
        'listImageVolumes',
        'readImageDefaults',
        'digestImageContent',
        'findEqualImage',
        'readSettings',
        'readFile',
        'listChangedPaths',
        'readFileStart',
        'listProcesses',
        'readUsage',
        'events',
        'resolve',
        'logs',
        'saveImage',
        'close',
      ],
      // Starting containers stays allowed until another process has taken the lease. On a full disk none can, so
      // nothing else would restart the services that a backup has stopped.
      untilTakeover: ['start', 'unpause'],
    }),
    swarm: fencePort(swarm, {
      unfenced: ['observe', 'listTasks', 'watch', 'readNodeId', 'readRegistryDigest', 'resolveImage', 'taskLogs'],
    }),
    jobs: fencePort(jobs, { unfenced: ['watch', 'find', 'expired', 'close'] }),
    files: fencePort(files, { unfenced: ['conflicts', 'changed', 'scratch', 'edited', 'listUntracked', 'exists'] }),
    plaintextFiles: fencePort(plaintextFiles, { unfenced: ['fingerprint'] }),
    payloads:
      payloads &&
      fencePort(payloads, {
        unfenced: [
          'read',
          'inspectVolume',
          'volumeSizeBytes',
          'findDisk',
          'findFile',
          'measureData',
          'findNames',
          'findSqliteFiles',
          'digestSqliteFiles',
          'findReadObstacle',
          'findWriteObstacle',
          'assertReadable',
          'close',
        ],
      }),
    vault: vault && fencePort(vault, { unfenced: ['find', 'mark', 'list', 'check'] }),
    net: fencePort(net, { unfenced: ['lookup'] }),
  };
}

// Declares which calls of each port an operation may still make after it has lost a lease.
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
        'listImageVolumes',
        'readImageDefaults',
        'readSettings',
        'readFile',
        'readUsage',
        'events',
        'resolve',
        'logs',
        'saveImage',
        'close',
      ],
      // On a full disk no process can acquire the lease, so nothing else would restart the services of a backup.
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
          'measureData',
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

// Lists the ways in which hook jobs reach the host, apart from what they inherit from their services.
import { posix } from 'node:path';
import type { ContainerJob } from '../hook/job.ts';
import { parseJobMount } from '../hook/mount.ts';
import { type Boundary, checkPath, type HostAccess } from './host-access.ts';

export const listJobAccess = (
  jobs: readonly ContainerJob[],
  projectDir: string,
  boundary: Boundary,
): readonly HostAccess[] =>
  jobs.flatMap(({ name, volumes }) =>
    (volumes ?? [])
      .flatMap((text) => parseJobMount(text) ?? [])
      .filter(({ kind }) => kind === 'bind')
      .flatMap(({ source, readOnly }) =>
        checkPath(
          source.startsWith('~') ? source : posix.resolve(projectDir, source),
          boundary,
          readOnly ? 'reads' : 'mounts',
        ),
      )
      .map((grant) => ({ ...grant, user: `job ${name}`, key: [] })),
  );

// Lists the ways in which hook jobs reach the host, apart from what they inherit from their services.
import { posix } from 'node:path';
import type { ContainerJob } from '../hook/job.ts';
import { parseJobMount, parseMountOptions } from '../hook/mount.ts';
import { type Boundary, checkBind, type HostAccess } from './host-access.ts';

export const listJobAccess = (
  jobs: readonly ContainerJob[],
  projectDir: string,
  boundary: Boundary,
): readonly HostAccess[] =>
  jobs.flatMap(({ name, volumes }) =>
    (volumes ?? [])
      .flatMap((text) => {
        const mount = parseJobMount(text);
        if (mount?.kind !== 'bind') return [];
        const path = mount.source.startsWith('.') ? posix.resolve(projectDir, mount.source) : mount.source;
        return checkBind(path, boundary, mount.readOnly, parseMountOptions(text).bind);
      })
      .map((reach) => ({ ...reach, user: `job ${name}`, key: [] })),
  );

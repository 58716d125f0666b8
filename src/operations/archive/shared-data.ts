// Shared data: external volumes and folders of the host are in no archive, so a second instance of a stack would mount the very ones that the
// running one works on. Two database servers on one folder ruin it. Reads only.
import { declaredMounts } from '../../core/render/mount-targets.ts';
import { homeOf, type Resolved } from '../resolve.ts';
import type { Workbench } from '../workbench.ts';
import { containersOf } from './generations.ts';

/** What people mount without `:ro`, although no service keeps data in it. */
const OF_THE_SYSTEM = /^\/(?:dev|proc|sys|run|var\/run|etc\/localtime|etc\/timezone)(?:\/|$)|\.sock$/;

/** Why `second` has to wait while the stack `live` runs; null when it writes to nothing of that. */
export async function sharedData(
  bench: Workbench,
  live: string,
  second: Resolved,
  signal: AbortSignal,
): Promise<string | null> {
  const home = `${homeOf(bench.house.settings.stateDir)}/`;
  const written = declaredMounts(await second.shown(signal)).flatMap(({ type, source, isReadOnly }) => {
    if (isReadOnly) return [];
    if (type === 'bind') return source.startsWith(home) || OF_THE_SYSTEM.test(source) ? [] : [source];
    return second.desired.volumes.filter(({ key, external }) => external && key === source).map(({ name }) => name);
  });
  if (written.length === 0) return null;
  for (const { name, state, mounts } of await containersOf(bench, live)) {
    const shared = written.find((one) => mounts.some((mount) => (mount.name || mount.source) === one));
    if (shared !== undefined && state !== 'exited' && state !== 'created')
      return `${shared} is in no archive, and a second instance would write to it beside ${name}: \`windlass stack stop ${live}\` first, if it is to have that very data`;
  }
  return null;
}

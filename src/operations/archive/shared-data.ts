// Shared data: external volumes and folders of the host are in no archive, so a second instance of a stack would mount the very ones that the
// running one works on. Two database servers on one folder ruin it. Reads only.
import { declaredMounts } from '../../core/render/mount-targets.ts';
import type { ContainerState } from '../../core/state/observed.ts';
import { homeOf, type Resolved } from '../resolve.ts';
import type { Judged } from '../survey.ts';
import type { Workbench } from '../workbench.ts';
import { containersOf } from './generations.ts';

/** What people mount without `:ro`, although no service keeps data in it. */
const OF_THE_SYSTEM = /^\/(?:dev|proc|sys|run|var\/run|etc\/localtime|etc\/timezone)(?:\/|$)|\.sock$/;

const isAlive = (state: ContainerState): boolean => state !== 'exited' && state !== 'created';

/** Why `second` has to wait while the stack `live` runs; null when it writes to nothing of that. `devices`: volumes of `live` that lie on a
 * device which `second` mounts under another name. */
export async function sharedData(
  bench: Workbench,
  live: string,
  second: Resolved,
  signal: AbortSignal,
  devices: readonly string[] = [],
): Promise<string | null> {
  const home = `${homeOf(bench.house.settings.stateDir)}/`;
  const written = declaredMounts(await second.shown(signal)).flatMap(({ type, source, isReadOnly }) => {
    if (isReadOnly) return [];
    if (type === 'bind') return source.startsWith(home) || OF_THE_SYSTEM.test(source) ? [] : [source];
    return second.desired.volumes.filter(({ key, external }) => external && key === source).map(({ name }) => name);
  });
  written.push(...devices);
  if (written.length === 0) return null;
  for (const { name, state, mounts } of await containersOf(bench, live)) {
    const shared = written.find((one) => mounts.some((mount) => (mount.name || mount.source) === one));
    if (shared !== undefined && isAlive(state))
      return `${shared} is in no archive, and a second instance would write to it beside ${name}: \`windlass stack stop ${live}\` first, if it is to have that very data`;
  }
  return null;
}

/** Why a restore has to wait for a container of another project, which would go on with a volume that it replaces; null when none runs. */
export function splitVolume({ name: stack, applied, resolved, index }: Judged): string | null {
  for (const { key, name, external } of applied?.desired.volumes ?? []) {
    const next = resolved.desired.volumes.find((one) => one.key === key)?.name ?? name;
    if (external || next === name) continue;
    const guest = index.observed.containers.find(
      (one) => one.project !== stack && isAlive(one.state) && one.mounts.some((mount) => mount.name === name),
    );
    if (guest)
      return `${guest.name} mounts the volume ${name} too, and would go on with the data of before: stop it first, and let it mount ${next} afterwards`;
  }
  return null;
}

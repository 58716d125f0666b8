// Records what git declared for volumes that an earlier release of Windlass restored under a name other than the
// declared one. A stack's "generation" record holds those other names.
import { describeDeclaredVolume } from '../../core/render/variant.ts';
import { putGeneration } from '../../state/data-generations.ts';
import type { Dependencies } from '../dependencies.ts';
import type { Resolver } from '../resolve/resolver.ts';
import { FleetReader } from '../source/fleet-reader.ts';

/**
 * Without this record, a later change of the volume's `name` or `external` in git would be overridden. It is taken from
 * the deployed revision, once. If that revision cannot be resolved now, the next evaluation tries again.
 */
export async function recordDeclaredVolumes(deps: Dependencies, resolver: Resolver, name: string): Promise<void> {
  const { store, state } = deps;
  const generation = state.stack.generations.get(name);
  if (generation === null) return;
  const keys = Object.keys(generation.volumes).filter((key) => generation.declared?.[key] === undefined);
  const applied = keys.length > 0 ? store.applied(name) : null;
  if (!applied) return;
  const missing = applied.desired.volumes.filter(({ key }) => keys.includes(key));
  if (missing.length === 0) return;
  const resolved = await new FleetReader(deps)
    .read(applied.revision)
    .then((snapshot) => {
      const stack = snapshot.fleet.stacks.get(name);
      return stack && resolver.resolve(stack, snapshot, undefined, { generation: { ...generation, volumes: {} } });
    })
    .catch(() => null);
  // A restore may have switched the stack in the meantime.
  if (!resolved || JSON.stringify(state.stack.generations.get(name)) !== JSON.stringify(generation)) return;
  const found = resolved.desired.volumes
    .filter(({ key }) => keys.includes(key))
    .map((volume) => [volume.key, describeDeclaredVolume(volume)]);
  putGeneration(state, name, { ...generation, declared: { ...generation.declared, ...Object.fromEntries(found) } });
}

// Decides whether a node would keep another volume than the declared one. Swarm applies the definition in a mount only
// on a node that has no volume of that name yet, and reports nothing otherwise.
import { maskValue } from '../render/secrets/secret-values.ts';
import type { Desired } from '../state/desired.ts';
import { listConstraints, listEligibleNodes } from './constraints.ts';
import { type Labels, NAMESPACE_LABEL, type ObservedSwarm, type ServiceSpec, type SwarmNode } from './objects.ts';
import { listStackServices } from './stack-objects.ts';
import { getDriverConfig, listVolumeMounts, mountsVolume } from './volume-placement.ts';

export interface VolumeDefinition {
  readonly driver: string;
  readonly driverOpts: Labels;
  readonly labels: Labels;
}

/** A volume that is new to the stack, or that was defined differently before. */
export interface UnprovenVolume {
  readonly name: string;
  readonly declared: VolumeDefinition;
  /** The keys of the Compose file that differ from the deployed definition. Empty for a new volume. */
  readonly changedKeys: readonly string[];
  /** The nodes on which a task may mount it. */
  readonly nodes: readonly SwarmNode[];
}

/** Collects the volume definitions in the services' mounts. An external volume has no labels, and is left out. */
function listDefinitions(specs: readonly ServiceSpec[]): ReadonlyMap<string, VolumeDefinition> {
  const definitions = new Map<string, VolumeDefinition>();
  for (const mount of specs.flatMap(({ TaskTemplate }) => listVolumeMounts(TaskTemplate))) {
    const labels = (mount['VolumeOptions'] as { readonly Labels?: Labels } | undefined)?.Labels;
    const { Name, Options = {} } = getDriverConfig(mount);
    if (labels) definitions.set(mount.Source, { driver: Name || 'local', driverOpts: Options, labels });
  }
  return definitions;
}

/** Lists the keys in which two volume definitions differ. Either may hold salted digests in place of its secrets. */
function listDifferences(a: VolumeDefinition, b: VolumeDefinition, salt: string): readonly string[] {
  const isSameValue = (left: string | undefined, right: string | undefined): boolean =>
    left !== undefined &&
    right !== undefined &&
    (left === right || left === maskValue(salt, right) || right === maskValue(salt, left));
  const isSameMap = (left: Labels, right: Labels): boolean =>
    Object.keys({ ...left, ...right }).every((key) => key === NAMESPACE_LABEL || isSameValue(left[key], right[key]));
  const isSame = {
    driver: a.driver.replace(/:latest$/, '') === b.driver.replace(/:latest$/, ''),
    driver_opts: isSameMap(a.driverOpts, b.driverOpts),
    labels: isSameMap(a.labels, b.labels),
  };
  return Object.entries(isSame).flatMap(([key, isEqual]) => (isEqual ? [] : [key]));
}

export function listUnprovenVolumes(
  desired: Desired,
  applied: Desired | undefined,
  swarm: ObservedSwarm,
  salt: string,
): readonly UnprovenVolume[] {
  const listSpecs = (state: Desired | undefined) => (state?.swarm?.services ?? []).map(({ spec }) => spec);
  const specs = listSpecs(desired);
  const recorded = listDefinitions(listSpecs(applied));
  // The services of a deploy that failed have created their volumes too.
  const live = listDefinitions(listStackServices(swarm, desired.project).map(({ Spec }) => Spec));
  return [...listDefinitions(specs)].flatMap(([name, declared]) => {
    const differences = [recorded.get(name), live.get(name)].flatMap((earlier) =>
      earlier ? [listDifferences(earlier, declared, salt)] : [],
    );
    if (differences.length > 0 && differences.flat().length === 0) return [];
    const nodes = specs
      .filter(({ TaskTemplate }) => mountsVolume(TaskTemplate, name))
      .flatMap((spec) => listEligibleNodes(swarm.nodes, listConstraints(spec)));
    return [{ name, declared, changedKeys: differences[0] ?? [], nodes: [...new Set(nodes)] }];
  });
}

/** Lists the keys of the Compose file in which a node's volume is not the declared one. */
export function compareVolume(
  { declared, changedKeys }: UnprovenVolume,
  existing: VolumeDefinition,
  salt: string,
): readonly string[] {
  const differences = listDifferences(declared, existing, salt);
  if (changedKeys.length > 0) return differences.filter((key) => key !== 'labels' || changedKeys.includes(key));
  // As on Compose, a volume that the stack did not create is used as it is.
  if (existing.labels[NAMESPACE_LABEL] !== declared.labels[NAMESPACE_LABEL]) return [];
  // A plugin need not report the options that it was given.
  return differences.filter((key) => key === 'driver' || (key === 'driver_opts' && existing.driver === 'local'));
}

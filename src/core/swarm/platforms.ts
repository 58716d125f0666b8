// The platforms of a service's image. They keep its tasks off the nodes that cannot run it.
import type { ServiceSpec } from './objects.ts';

export interface Platform {
  readonly Architecture?: string;
  readonly OS: string;
}

export interface RegistryImage {
  readonly digest: string;
  /** Empty if the registry does not tell. */
  readonly platforms: readonly Platform[];
}

/** Converts the platforms of a manifest list as the Docker CLI does. */
export function toSwarmPlatforms(
  listed: readonly { readonly architecture?: string; readonly os?: string }[],
): readonly Platform[] {
  const platforms = new Map<string, Platform>();
  for (const { architecture = '', os = '' } of listed) {
    // Attestations are listed with an unknown platform.
    if (architecture === 'unknown' || os === 'unknown') continue;
    // Nodes report `armv7l` and the like, which Swarm does not match with `arm`.
    const platform = /^(?:arm)?$/i.test(architecture) ? { OS: os } : { Architecture: architecture, OS: os };
    platforms.set(JSON.stringify(platform), platform);
  }
  return [...platforms.values()];
}

export const getPlatforms = ({ TaskTemplate }: ServiceSpec): readonly Platform[] =>
  (TaskTemplate.Placement?.['Platforms'] as readonly Platform[] | null | undefined) ?? [];

export function withPlatforms(spec: ServiceSpec, Platforms: readonly Platform[]): ServiceSpec {
  if (Platforms.length === 0) return spec;
  return { ...spec, TaskTemplate: { ...spec.TaskTemplate, Placement: { ...spec.TaskTemplate.Placement, Platforms } } };
}

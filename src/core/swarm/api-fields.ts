// Fits a service spec to a manager's API version. An engine drops the fields that it does not know without a word, so
// the service would differ from its spec for ever.
import { isOlderVersion } from '../older-version.ts';
import type { Mount, ObservedSwarm, ServiceSpec } from './objects.ts';

export interface FittedSpec {
  readonly spec: ServiceSpec;
  /** Describes each setting that was left out. The service works without them. */
  readonly omitted: readonly string[];
  /** Describes a setting without which the service would mount other data, so that it must not be sent. */
  readonly refusal: string | undefined;
}

const hasSubpath = ({ VolumeOptions }: Mount): boolean =>
  Boolean((VolumeOptions as { readonly Subpath?: string } | undefined)?.Subpath);

export function fitToApi(spec: ServiceSpec, { apiVersion }: Pick<ObservedSwarm, 'apiVersion'>): FittedSpec {
  const describeLack = (key: string, since: string, isUsed: unknown): string | undefined =>
    isUsed && apiVersion !== undefined && isOlderVersion(apiVersion, since)
      ? `\`${key}\` needs Docker API ${since}, and the Swarm manager has ${apiVersion}`
      : undefined;
  const { Mounts = [], Healthcheck, OomScoreAdj } = spec.TaskTemplate.ContainerSpec;
  const { StartInterval, ...olderHealthcheck } = (Healthcheck ?? {}) as Readonly<Record<string, unknown>>;
  const noStartInterval = describeLack('healthcheck.start_interval', '1.44', StartInterval);
  const noOomScore = describeLack('oom_score_adj', '1.46', OomScoreAdj);
  const ContainerSpec = { ...spec.TaskTemplate.ContainerSpec };
  if (noStartInterval) ContainerSpec['Healthcheck'] = olderHealthcheck;
  if (noOomScore) delete ContainerSpec['OomScoreAdj'];
  const hasClusterMount = Mounts.some(({ Type }) => Type === 'cluster');
  return {
    spec: { ...spec, TaskTemplate: { ...spec.TaskTemplate, ContainerSpec } },
    omitted: [noStartInterval, noOomScore].filter((text) => text !== undefined),
    refusal:
      describeLack('volume.subpath', '1.45', Mounts.some(hasSubpath)) ??
      describeLack('type: cluster', '1.42', hasClusterMount),
  };
}

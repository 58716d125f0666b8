// Places and creates the Swarm services that hooks start, possibly before their stack is deployed.
import { Fault } from '../../core/fault.ts';
import type { Desired, Model } from '../../core/state/desired.ts';
import { fitToApi } from '../../core/swarm/api-fields.ts';
import { getHostname } from '../../core/swarm/constraints.ts';
import { withFileIds } from '../../core/swarm/files.ts';
import type { ServiceSpec } from '../../core/swarm/objects.ts';
import { withPlatforms } from '../../core/swarm/platforms.ts';
import { listBindMounts } from '../../core/swarm/volume-placement.ts';
import type { OperationContext } from '../context.ts';
import { createFiles } from '../runtime/swarm/files.ts';
import { locateVolumes } from '../runtime/swarm/locate-volumes.ts';
import { RegistryImages } from '../runtime/swarm/registry-images.ts';
import { applyVolumeOwners } from '../runtime/swarm/volume-owners.ts';

/**
 * Constrains a job to the Swarm node that holds its volumes. On any other node, the job would get an empty volume of
 * the same name.
 */
export async function placeJob(
  ctx: OperationContext,
  spec: ServiceSpec,
  desired: Desired,
  signal: AbortSignal,
): Promise<ServiceSpec> {
  const { ContainerSpec, Placement } = spec.TaskTemplate;
  const volumes = (ContainerSpec.Mounts ?? []).flatMap(({ Type, Source }) => (Type === 'volume' && Source) || []);
  const folders = listBindMounts(spec.TaskTemplate).filter(({ ReadOnly }) => !ReadOnly);
  if (volumes.length + folders.length === 0) return spec;
  const { volumes: locations } = await locateVolumes(ctx, desired, signal);
  const hostnames = new Map<string, string>();
  for (const volume of volumes) {
    const location = locations.get(volume);
    if (location === undefined || volume.includes('{{')) {
      const reason = location ? 'each task has its own' : 'no service mounts it';
      throw new Fault('HOOK_FAILED', `cannot tell which node holds the job's volume ${volume}: ${reason}`);
    }
    if (location instanceof Fault) throw location;
    if (!location.isShared) hostnames.set(location.swarmNode.ID, getHostname(location.swarmNode));
  }
  // Run the job on the node of its host folder, so that a dump lands where the backup reads it. A folder may be a
  // network share, so it decides only if no volume or constraint does.
  for (const location of Placement?.Constraints?.length ? [] : folders.map(({ Source }) => locations.get(Source)))
    if (hostnames.size === 0 && location && !(location instanceof Fault))
      hostnames.set(location.swarmNode.ID, getHostname(location.swarmNode));
  if (volumes.length + hostnames.size === 0) return spec;
  if (hostnames.size > 1)
    throw new Fault(
      'HOOK_FAILED',
      `cannot place the job: its volumes are on different nodes (${[...hostnames.values()].join(', ')}); use one job for each node`,
    );
  const Constraints = [...(Placement?.Constraints ?? []), ...[...hostnames.keys()].map((id) => `node.id == ${id}`)];
  return { ...spec, TaskTemplate: { ...spec.TaskTemplate, Placement: { Constraints } } };
}

/** Prepares the service's networks, configs, secrets and volumes as a deploy would, so that the deploy adopts them. */
export async function createHookService(
  { deps }: OperationContext,
  declared: ServiceSpec,
  desired: Desired,
  model: Model,
  signal: AbortSignal,
): Promise<void> {
  if (!desired.swarm || !model.swarm) throw new Error(`stack ${desired.stack} was not resolved for Swarm`);
  const { swarm } = deps;
  const { Networks = [], ContainerSpec } = declared.TaskTemplate;
  const observed = await swarm.observe(signal);
  const { spec: fitted, refusal } = fitToApi(declared, observed);
  if (refusal) throw new Fault('ENGINE_TOO_OLD', `cannot create service ${declared.Name}: ${refusal}`);
  const spec = withPlatforms(fitted, await new RegistryImages(swarm, signal).readPlatforms(ContainerSpec.Image));
  for (const { spec: network, isExternal } of desired.swarm.networks) {
    const isUsed = Networks.some(({ Target }) => Target === network.Name);
    if (isUsed && !isExternal && !observed.networks.some(({ Name }) => Name === network.Name))
      await swarm.createNetwork(network, signal);
  }
  const used = {
    config: (ContainerSpec.Configs ?? []).map(({ ConfigName }) => ConfigName),
    secret: (ContainerSpec.Secrets ?? []).map(({ SecretName }) => SecretName),
  };
  const files = desired.swarm.files.filter((file) => used[file.kind].includes(file.spec.Name));
  const ids = await createFiles(swarm, { ...desired.swarm, files }, model.swarm.contents, observed, signal);
  await applyVolumeOwners(deps, desired, [spec], observed, signal);
  signal.throwIfAborted();
  // Do not abort this call. The manager could create the service after the hook has looked for it to stop it.
  await swarm.createService(withFileIds(spec, ids), new AbortController().signal);
}

// Finds or creates the networks and volumes that a job needs, possibly before its stack is deployed.

import { parseEscapedProject } from '../../../core/compose/project.ts';
import { findFormerNetwork } from '../../../core/diff/networks.ts';
import { Fault } from '../../../core/fault.ts';
import type { ContainerEngine } from '../../../ports/container-engine.ts';
import type { JobInput } from '../../../ports/job-runner.ts';
import type { ApiClient } from '../api/client.ts';
import { type ApiContainer, type ApiNetwork, composeLabel, toObservedNetwork } from '../api/objects.ts';
import { chownVolumeRoot } from '../volume-owner.ts';
import type { JobContainerMount, JobContainerSpec } from './container-spec.ts';

/** Compose would remove the containers of a service with this name, so no stack may be likely to have one. */
const NETWORK_USER = 'windlass-creates-a-network';

export async function resolveNetworkMode(
  client: ApiClient,
  input: JobInput,
  spec: JobContainerSpec,
  signal: AbortSignal,
): Promise<string> {
  const parent = /^service:(.+)$/.exec(spec.networkMode ?? '')?.[1];
  if (parent === undefined) return spec.networkMode ?? 'none';
  const label = [`${composeLabel.project}=${input.desired.project}`, `${composeLabel.service}=${parent}`];
  const [found] = await client.json<readonly ApiContainer[]>({
    method: 'GET',
    path: '/containers/json',
    query: { filters: JSON.stringify({ label: [...label, `${composeLabel.oneOff}=False`] }) },
    signal,
  });
  if (!found)
    throw new Fault('ENGINE_REFUSED', `the job shares the network of service ${parent}, which is not running`);
  return `container:${found.Id}`;
}

/**
 * Lets Compose create a missing network, because its versions differ in which settings they pass on. Returns the name
 * of the network to join. Before the deploy has replaced a renamed network, that is the old one, which has the subnet
 * and the running services.
 */
export async function ensureNetwork(
  client: ApiClient,
  up: ContainerEngine['up'],
  input: JobInput,
  spec: JobContainerSpec,
  key: string,
  signal: AbortSignal,
): Promise<string> {
  const name = spec.project.networks?.[key]?.name ?? `${input.desired.project}_${key}`;
  const listed = await client.json<readonly ApiNetwork[]>({ method: 'GET', path: '/networks', signal });
  const existing = listed.map(toObservedNetwork);
  if (existing.some((network) => network.name === name)) return name;
  const definition = parseEscapedProject(input.model.text).networks?.[key] ?? {};
  if (definition.external) throw new Fault('ENGINE_REFUSED', `the external network ${name} does not exist`);
  const former = findFormerNetwork(input.desired, key, existing);
  if (former) return former.name;
  // Compose has no command that only creates a network, but it creates those of a service without replicas.
  const services = { [NETWORK_USER]: { image: spec.image, scale: 0, networks: { [key]: null } } };
  const model = { text: JSON.stringify({ services, networks: { [key]: { ...definition, name } } }) };
  const { project } = input.desired;
  await up({ project, projectDir: '/', model, services: [NETWORK_USER], forceRecreate: false, noStart: true, signal });
  return name;
}

export async function ensureVolume(
  client: ApiClient,
  input: JobInput,
  spec: JobContainerSpec,
  mount: JobContainerMount,
  signal: AbortSignal,
): Promise<void> {
  const key = mount.key ?? '';
  const volumePath = `/volumes/${encodeURIComponent(mount.source)}`;
  if ((await client.send({ method: 'GET', path: volumePath, accept: [404], signal })).status !== 404) return;
  const definition = spec.project.volumes?.[key] ?? {};
  if (definition.external) throw new Fault('ENGINE_REFUSED', `the external volume ${mount.source} does not exist`);
  const { desired } = input;
  const hash = desired.volumes.find((volume) => volume.key === key)?.hash ?? '';
  await client.send({
    method: 'POST',
    path: '/volumes/create',
    body: {
      Name: mount.source,
      Driver: definition.driver ?? 'local',
      DriverOpts: definition.driver_opts ?? {},
      Labels: { ...(definition.labels ?? {}), ...buildVolumeLabels(input, key, hash) },
    },
    signal,
  });
  const owner = desired.owners.find((entry) => entry.volume === key || entry.volume === mount.source);
  if (owner) await chownVolumeRoot(client, mount.source, owner, spec.image, signal);
}

function buildVolumeLabels({ desired }: JobInput, key: string, hash: string): Record<string, string> {
  return {
    [composeLabel.project]: desired.project,
    [composeLabel.volume]: key,
    'com.docker.compose.version': desired.composeVersion,
    ...(hash === '' ? {} : { [composeLabel.configHash]: hash }),
  };
}

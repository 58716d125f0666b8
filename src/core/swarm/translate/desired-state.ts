// Turns the desired state that was built for Compose into that of a Swarm stack.

import type { ComposeProject, ComposeService } from '../../compose/project.ts';
import { digestParts } from '../../render/content-digests.ts';
import { isInputLabel } from '../../render/unlabelled-hash.ts';
import type { Desired, DesiredService } from '../../state/desired.ts';
import { listAddressedPorts } from '../addressed-ports.ts';
import type { DesiredSwarmFile, SwarmModel } from '../desired.ts';
import { type Masking, maskSpec } from '../mask-spec.ts';
import type { Labels, ServiceSpec } from '../objects.ts';
import { getNetworkName, listUsedNetworks, translateNetworks, translatePorts } from './networks.ts';

export interface TranslatedStack {
  readonly project: ComposeProject;
  readonly services: SwarmModel['services'];
  readonly files: readonly DesiredSwarmFile[];
}

/** The caller computes the stack's digests again, because those of the services change. */
export function toSwarmDesired(desired: Desired, translated: TranslatedStack, masking: Masking): Desired {
  const { project, services, files } = translated;
  const namespace = desired.project;
  return {
    ...desired,
    services: desired.services.map((service) => {
      const spec = services.get(service.name);
      return spec ? describeService(service, project.services[service.name] ?? {}, spec, masking.salt) : service;
    }),
    networks: listUsedNetworks(project).map(
      (key) =>
        desired.networks.find((network) => network.key === key) ?? {
          key,
          name: getNetworkName(project, namespace, key),
          external: false,
          hash: '',
          internal: false,
        },
    ),
    swarm: {
      services: [...services].map(([key, spec]) => ({ key, spec: maskSpec(spec, masking) })),
      networks: translateNetworks(project, namespace),
      files,
      addressedPorts: listAddressedPorts(project),
    },
  };
}

function withoutLabels(spec: ServiceSpec): ServiceSpec {
  const strip = (labels: Labels = {}): Labels =>
    Object.fromEntries(Object.entries(labels).filter(([key]) => isInputLabel(key)));
  const { ContainerSpec } = spec.TaskTemplate;
  return {
    ...spec,
    Labels: strip(spec.Labels),
    TaskTemplate: { ...spec.TaskTemplate, ContainerSpec: { ...ContainerSpec, Labels: strip(ContainerSpec.Labels) } },
  };
}

function describeService(
  { otherHashes: _hashes, unlabelledHash: _hash, strangers: _strangers, ...service }: DesiredService,
  definition: ComposeService,
  spec: ServiceSpec,
  salt: string,
): DesiredService {
  const { Mode, TaskTemplate } = spec;
  const unscaled = Mode?.Replicated ? { ...spec, Mode: { Replicated: {} } } : spec;
  const hash = digestParts(salt, JSON.stringify(unscaled));
  const unlabelledHash = digestParts(salt, JSON.stringify(withoutLabels(unscaled)));
  const isJob = Boolean(Mode?.ReplicatedJob ?? Mode?.GlobalJob);
  const alwaysRestarts = (TaskTemplate.RestartPolicy?.Condition ?? 'any') === 'any';
  return {
    ...service,
    hash,
    ...(unlabelledHash === hash ? {} : { unlabelledHash }),
    definition: null,
    parents: [],
    pullPolicy: 'missing',
    build: null,
    containerName: null,
    oneShot: isJob || (alwaysRestarts ? false : service.oneShot),
    networks: (TaskTemplate.Networks ?? []).map(({ Target, Aliases = [] }) => ({ name: Target, aliases: Aliases })),
    ports: translatePorts(definition).map(({ PublishedPort = 0, TargetPort, Protocol }) => ({
      hostIp: '',
      published: PublishedPort,
      target: TargetPort,
      protocol: Protocol,
    })),
    // `depends_on` may name a service that does not exist, because Swarm ignores it.
    dependsOn: [],
  };
}

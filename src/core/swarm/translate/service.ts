// Builds the spec of a Swarm service, equal to the one that `docker stack deploy` sends.
import { type ComposeMount, type ComposeProject, listMounts } from '../../compose/project.ts';
import type { ContainerSpec, ServiceSpec } from '../objects.ts';
import { IMAGE_LABEL } from '../spec-fields.ts';
import { translateContainer } from './container.ts';
import {
  translateMode,
  translatePlacement,
  translateResources,
  translateRestartPolicy,
  translateUpdateConfig,
} from './deploy.ts';
import { translateMount } from './mounts.ts';
import { translateAttachments, translatePorts } from './networks.ts';
import { omitEmpty, withNamespace } from './values.ts';

/** What a service needs besides its definition in Compose's output. */
export interface ServiceInputs extends Pick<ContainerSpec, 'Configs' | 'Secrets'> {
  /** Replaces the service's `volumes`, because files from git become configs. */
  readonly volumes?: readonly ComposeMount[];
  /** `extra_hosts` as the Compose file has it. */
  readonly writtenHosts?: unknown;
}

/** Builds the spec of the service named `key`. `project` must have passed `checkSwarmProject`. */
export function translateService(
  project: ComposeProject,
  namespace: string,
  key: string,
  { Configs = [], Secrets = [], volumes, writtenHosts }: ServiceInputs = {},
): ServiceSpec {
  const service = project.services[key] ?? {};
  const { deploy = {}, logging } = service;
  const Mounts = (volumes ?? listMounts(project, key)).map((mount) => translateMount(project, namespace, mount));
  const RestartPolicy = translateRestartPolicy(service);
  return {
    Name: `${namespace}_${key}`,
    Labels: { ...withNamespace(namespace, deploy.labels), [IMAGE_LABEL]: service.image ?? '' },
    TaskTemplate: {
      ContainerSpec: {
        ...translateContainer(namespace, service, writtenHosts),
        ...omitEmpty({ Mounts, Configs, Secrets }),
      },
      Resources: translateResources(service),
      ...(RestartPolicy ? { RestartPolicy } : {}),
      Placement: translatePlacement(deploy.placement),
      Networks: translateAttachments(project, namespace, key),
      ...(logging ? { LogDriver: omitEmpty({ Name: logging.driver, Options: logging.options }) } : {}),
    },
    Mode: translateMode(service),
    ...omitEmpty({
      UpdateConfig: translateUpdateConfig(deploy.update_config),
      RollbackConfig: translateUpdateConfig(deploy.rollback_config),
    }),
    EndpointSpec: omitEmpty({ Mode: deploy.endpoint_mode?.toLowerCase(), Ports: translatePorts(service) }),
  };
}

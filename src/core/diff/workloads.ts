// Lists what a project has on a node under either runtime, for the checks that must see both.
import type { RuntimeKind } from '../state/placement.ts';
import { NAMESPACE_LABEL } from '../swarm/objects.ts';
import { getNamespace, listServices } from '../swarm/service-report.ts';
import { getServiceKey } from '../swarm/stack-objects.ts';
import { isStoppedSpec } from '../swarm/stopped.ts';
import { listProjectContainers, RUNNING } from './containers.ts';
import type { ObservedIndex } from './observed-index.ts';

export interface Workload {
  readonly runtime: RuntimeKind;
  readonly kind: 'container' | 'service';
  readonly name: string;
  /** The name in the Compose file. */
  readonly service: string;
  readonly isRunning: boolean;
}

/** Lists the Compose containers and the Swarm services. If the Swarm was not observed, its local tasks stand in. */
export function listWorkloads(index: ObservedIndex, project: string): readonly Workload[] {
  const { swarm } = index.observed;
  const containers = listProjectContainers(index, project).map(
    ({ name, service, state }): Workload => ({
      runtime: 'compose',
      kind: 'container',
      name,
      service,
      isRunning: RUNNING.has(state),
    }),
  );
  const services = listServices(swarm, project).map(
    (service): Workload => ({
      runtime: 'swarm',
      kind: 'service',
      name: service.Spec.Name,
      service: getServiceKey(service, getNamespace(service)),
      isRunning: !isStoppedSpec(service.Spec),
    }),
  );
  const tasks = (swarm ? [] : (index.containers.get('') ?? []))
    .filter(({ labels, state }) => labels[NAMESPACE_LABEL] === project && RUNNING.has(state))
    .map(({ name }): Workload => ({ runtime: 'swarm', kind: 'container', name, service: '', isRunning: true }));
  return [...containers, ...services, ...tasks];
}

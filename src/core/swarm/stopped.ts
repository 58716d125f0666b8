// Stops and starts a service through its spec, because Swarm has no such commands. The spec itself remembers how the
// service ran, so a crash between the two loses nothing.
import { listConstraints } from './constraints.ts';
import type { ServiceSpec } from './objects.ts';
import { DATA_NODE_LABEL } from './spec-fields.ts';

/** The replica count that the service had when it was stopped. */
const STOPPED_LABEL = 'dev.windlass.stopped-replicas';
/** A global service has no replica count, so it gets a constraint that no node meets. */
const NO_NODE = 'node.id==windlass-stopped';

export function withConstraints(spec: ServiceSpec, constraints: readonly string[]): ServiceSpec {
  const { Constraints: _before, ...rest } = spec.TaskTemplate.Placement ?? {};
  const Placement = constraints.length > 0 ? { ...rest, Constraints: constraints } : rest;
  return { ...spec, TaskTemplate: { ...spec.TaskTemplate, Placement } };
}

/**
 * Returns the node on which a stopped service last ran, and so has its data. On a running service the label is ignored
 * as outdated, because the service was started without Windlass.
 */
export const getDataNodeId = (spec: ServiceSpec): string | undefined =>
  spec.Mode?.Replicated?.Replicas === 0 ? spec.Labels?.[DATA_NODE_LABEL] : undefined;

export function withDataNode(spec: ServiceSpec, swarmNodeId: string | undefined): ServiceSpec {
  const { [DATA_NODE_LABEL]: before, ...Labels } = spec.Labels ?? {};
  if (before === swarmNodeId) return spec;
  return { ...spec, Labels: swarmNodeId === undefined ? Labels : { ...Labels, [DATA_NODE_LABEL]: swarmNodeId } };
}

export const isStoppedSpec = (spec: ServiceSpec): boolean =>
  spec.Mode?.Global ? listConstraints(spec).includes(NO_NODE) : spec.Mode?.Replicated?.Replicas === 0;

/** Returns null if there is nothing to change. A job cannot be stopped, because every update runs it again. */
export function toStoppedSpec(spec: ServiceSpec): ServiceSpec | null {
  if (isStoppedSpec(spec)) return null;
  if (spec.Mode?.Global) return withConstraints(spec, [...listConstraints(spec), NO_NODE]);
  if (!spec.Mode?.Replicated) return null;
  const Labels = {
    ...withDataNode(spec, undefined).Labels,
    [STOPPED_LABEL]: String(spec.Mode.Replicated.Replicas ?? 1),
  };
  return { ...spec, Labels, Mode: { Replicated: { Replicas: 0 } } };
}

/** Undoes `toStoppedSpec`, and returns null for any other spec. A count that was set in the meantime is kept. */
export function toStartedSpec(spec: ServiceSpec): ServiceSpec | null {
  if (spec.Mode?.Global) {
    const others = listConstraints(spec).filter((constraint) => constraint !== NO_NODE);
    return isStoppedSpec(spec) ? withConstraints(spec, others) : null;
  }
  const { [STOPPED_LABEL]: count = '', ...Labels } = spec.Labels ?? {};
  if (!spec.Mode?.Replicated || !/^\d{1,9}$/.test(count)) return null;
  return { ...spec, Labels, Mode: { Replicated: { Replicas: spec.Mode.Replicated.Replicas || Number(count) } } };
}

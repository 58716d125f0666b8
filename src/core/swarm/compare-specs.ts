// Compares a desired service spec, whose secrets are masked, with an observed one, whose secrets are not.

import type { FieldChange } from '../diff/change.ts';
import { isPlainSetting } from '../render/secrets/private-values.ts';
import { displayField, HIDDEN, maskValue } from '../render/secrets/secret-values.ts';
import type { ImagePin } from '../state/image-pin.ts';
import { runsImage } from './images.ts';
import type { ObservedSwarm, ServiceSpec } from './objects.ts';
import { flattenSpec } from './spec-fields.ts';

const MASK = /^~[0-9a-f]{12}$/;
/** The cluster has IDs for these networks, but does not list them. */
const PREDEFINED_NETWORKS: ReadonlySet<string> = new Set(['host', 'bridge']);

export interface SpecComparison {
  readonly desired: ServiceSpec;
  readonly observed: ServiceSpec;
  /** The spec of the last successful deploy, which shows that an observed value is no secret. */
  readonly applied?: ServiceSpec | undefined;
  readonly pin?: ImagePin | undefined;
  readonly swarm: ObservedSwarm;
  readonly salt: string;
}

export function compareSpecs({ desired, observed, applied, pin, swarm, salt }: SpecComparison): readonly FieldChange[] {
  const wanted = flattenSpec(desired);
  const actual = flattenSpec(withNetworkNames(observed, desired, swarm));
  const known = applied ? flattenSpec(applied) : undefined;
  const matches = (masked: string | undefined, clear: string | undefined): boolean =>
    masked === clear || (clear !== undefined && masked === maskValue(salt, clear));
  const changes: FieldChange[] = [];
  for (const path of [...new Set([...wanted.keys(), ...actual.keys()])].sort()) {
    // Configs and secrets are skipped, because `describeFileChanges` compares them.
    if (/^(?:configs|secrets)\./.test(path)) continue;
    const [before, after] = [actual.get(path), wanted.get(path)];
    const isMasked = MASK.test(after ?? '');
    if (path === 'image' && runsImage(before ?? '', after ?? '', pin)) continue;
    if (path !== 'image' && matches(after, before)) continue;
    const isPublic = (value: string): boolean =>
      !isMasked && !MASK.test(known?.get(path) ?? '') && (known?.get(path) === value || isPlainSetting(path, value));
    const image = path === 'image' && pin && !after?.includes('@') ? `${after}@${pin.id}` : undefined;
    changes.push({
      path,
      before:
        before === undefined
          ? null
          : isPublic(before)
            ? displayField(path, before, Object.fromEntries(actual))
            : HIDDEN,
      after: after === undefined ? null : displayField(path, image ?? after, Object.fromEntries(wanted)),
    });
  }
  return changes;
}

/** The cluster stores the ID of each network that a spec names. */
export function withNetworkNames(observed: ServiceSpec, desired: ServiceSpec, swarm: ObservedSwarm): ServiceSpec {
  const predefined = desired.TaskTemplate.Networks?.find(({ Target }) => PREDEFINED_NETWORKS.has(Target))?.Target;
  const Networks = (observed.TaskTemplate.Networks ?? []).map((network) => ({
    ...network,
    Target:
      swarm.networks.find(({ Id, Name }) => Id === network.Target || Name === network.Target)?.Name ??
      predefined ??
      network.Target,
  }));
  return { ...observed, TaskTemplate: { ...observed.TaskTemplate, Networks } };
}

export const isPredefinedNetwork = (name: string): boolean => PREDEFINED_NETWORKS.has(name);

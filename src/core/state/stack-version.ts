// The version of a stack: its resolved services, their inputs and its deploy hooks. A commit changes a stack exactly if
// it changes this. Versions are never stored, because they also depend on the host's files and secrets.
import { digestParts } from '../render/content-digests.ts';
import { digestDesired, withoutInheritedDigests } from '../render/desired-digest.ts';
import type { Desired } from './desired.ts';

export interface StackVersion {
  readonly digest: string;
  /** The part of `digest` that covers the deploy hooks. */
  readonly hooks: string;
  /** The digest of each service, whatever its number of replicas. */
  readonly services: ReadonlyMap<string, string>;
}

export function toStackVersion(desired: Desired, hooks: string): StackVersion {
  const { digest, services } = withoutInheritedDigests(desired);
  const empty = { project: desired.project, networks: [], volumes: [], owners: [] };
  return {
    digest: digestParts(digest, hooks),
    hooks,
    services: new Map(services.map((one) => [one.name, digestDesired({ ...empty, services: [one] }).digestUnscaled])),
  };
}

// Computes the digests that decide whether a service or a stack changed.
import type { Desired, DesiredNetwork, DesiredService, DesiredVolume } from '../state/desired.ts';
import { digestParts } from './content-digests.ts';

/** The digest of a service's definition as the current Compose resolves it. */
export const getResolvedDigest = (service: DesiredService): string => service.definition ?? service.hash;

/** Identifies a service's definition across Compose versions. */
export const getServiceDigest = (service: DesiredService): string => service.digest ?? getResolvedDigest(service);

export const isSameDefinition = (before: DesiredService | undefined, after: DesiredService): boolean =>
  before !== undefined && getServiceDigest(before) === getServiceDigest(after);

/** Counts the services that a deploy of `after` leaves as they are. */
export const countKeptServices = (before: Desired | undefined, after: Desired): number =>
  after.services.filter((service) =>
    isSameDefinition(
      before?.services.find(({ name }) => name === service.name),
      service,
    ),
  ).length;

/** Whether a network or volume with this config hash label was created from the given definition. */
export const matchesResourceHash = ({ hash, formerHash }: DesiredNetwork | DesiredVolume, label: string): boolean =>
  label === hash || label === formerHash;

const withFormerHash = ({ formerHash, ...resource }: DesiredNetwork | DesiredVolume): object =>
  formerHash === undefined ? resource : { ...resource, hash: formerHash };

export function digestDesired({
  project,
  services,
  networks,
  volumes,
  owners,
  swarm,
}: Pick<Desired, 'project' | 'services' | 'networks' | 'volumes' | 'owners' | 'swarm'>): Pick<
  Desired,
  'digest' | 'digestUnscaled'
> {
  const digest = (isScaled: boolean): string =>
    digestParts(
      JSON.stringify([
        project,
        services.map((service) => [
          service.name,
          getServiceDigest(service),
          service.image,
          service.build?.digest ?? '',
          service.oneShot,
          service.mounts.map((mount) => [mount.target, mount.digest, mount.onChange]),
          isScaled ? service.replicas : 0,
        ]),
        // A network's hash covers its claims.
        networks.map(({ claims: _claims, ...network }) => withFormerHash(network)),
        volumes.map(withFormerHash),
        owners,
        ...(swarm ? [swarm.networks, swarm.files] : []),
      ]),
    );
  return { digest: digest(true), digestUnscaled: digest(false) };
}

/**
 * Drops the digests that were carried over from an earlier desired state of the stack. The result stays comparable
 * later, whereas only the deployed commit is sure to get the same digests carried over again.
 */
export function withoutInheritedDigests(desired: Desired): Desired {
  const own = {
    ...desired,
    services: desired.services.map(({ digest: _inherited, ...service }) => service),
    networks: desired.networks.map(({ formerHash: _inherited, ...network }) => network),
    volumes: desired.volumes.map(({ formerHash: _inherited, ...volume }) => volume),
  };
  return { ...own, ...digestDesired(own) };
}

// What the engine gives to only one network at a time.
import type { ComposeNetwork } from '../compose/project.ts';
import { subnetsOverlap } from '../subnets.ts';

export const BRIDGE_NAME = 'com.docker.network.bridge.name';

export interface NetworkClaims {
  readonly subnets: readonly string[];
  /** The name of the host's bridge interface, or '' if the engine chooses it. */
  readonly bridge: string;
}

/** `options` are those of the network's driver. */
export const readClaims = (
  subnets: readonly (string | undefined)[] = [],
  options?: Readonly<Record<string, unknown>> | null,
): NetworkClaims => ({
  subnets: subnets.flatMap((subnet) => subnet || []),
  bridge: String(options?.[BRIDGE_NAME] ?? ''),
});

export const readDeclaredClaims = ({ ipam, driver_opts: options }: ComposeNetwork): NetworkClaims =>
  readClaims(
    ipam?.config?.map(({ subnet }) => subnet),
    options,
  );

/** Whether the engine refuses to have both networks. */
export function claimsCollide(first: NetworkClaims | undefined, second: NetworkClaims | undefined): boolean {
  if (!first || !second) return false;
  if (first.bridge !== '' && first.bridge === second.bridge) return true;
  return first.subnets.some((subnet) => second.subnets.some((other) => subnetsOverlap(subnet, other)));
}

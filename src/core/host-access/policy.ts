// The setting `hostAccess`: which stacks may reach the host.

import { getNodeName, getProjectName } from '../state/stack-id.ts';
import { type Grant, parseGrants, type WrittenGrants } from './grants.ts';

export interface HostAccessPolicy {
  /** The stacks that may reach the host without limits. `NAME` applies on every node, and `NAME@NODE` on one. */
  readonly allow: readonly string[];
  /** The parts of the host that other stacks may use. The keys name stacks in the same way as `allow`. */
  readonly grants?: Readonly<Record<string, WrittenGrants>> | undefined;
  /** windlass.yaml, and the absolute paths of the keys, credentials and stores that it names. */
  readonly controllerPaths: readonly string[];
  /** The configured helper images, which run with the host's files mounted. */
  readonly helperImages: readonly string[];
  /**
   * Set only in the preview of a pull request, which has placeholders for private values. It tells whether a text
   * contains one, in which case only the real deploy can judge that text.
   */
  readonly isUnknown?: (text: string) => boolean;
}

const isNameOf = (name: string, stack: string): boolean =>
  name === getProjectName(stack) || name === `${getProjectName(stack)}@${getNodeName(stack)}`;

export const listGrants = ({ grants = {} }: HostAccessPolicy, stack: string): readonly Grant[] =>
  Object.entries(grants).flatMap(([name, written]) => (isNameOf(name, stack) ? parseGrants(written) : []));

/** Without a policy, no stack is confined. */
export function isConfined(policy: HostAccessPolicy | undefined, stack: string): policy is HostAccessPolicy {
  return policy !== undefined && !policy.allow.some((name) => isNameOf(name, stack));
}

export const HOST_ACCESS_HELP = "remove it, or add the stack to `hostAccess.allow` in the controller's windlass.yaml";

// The setting `hostAccess`: which stacks may reach the host.
import { getNodeName, getProjectName } from '../state/stack-id.ts';

export interface HostAccessPolicy {
  /** Names, which apply on every node, and NAME@NODE. */
  readonly allow: readonly string[];
  /** windlass.yaml, and the absolute paths of the keys, credentials and stores that it names. */
  readonly controllerPaths: readonly string[];
  /** The configured helper images, which run with the host's files mounted. */
  readonly helperImages: readonly string[];
  /** Only in a preview: whether a text has a placeholder, so that only the deploy can judge it. */
  readonly isUnknown?: (text: string) => boolean;
}

/** Without a policy, no stack is confined. */
export function isConfined(policy: HostAccessPolicy | undefined, stack: string): policy is HostAccessPolicy {
  const names = [getProjectName(stack), `${getProjectName(stack)}@${getNodeName(stack)}`];
  return policy !== undefined && !policy.allow.some((name) => names.includes(name));
}

export const HOST_ACCESS_HELP = "remove it, or add the stack to `hostAccess.allow` in the controller's windlass.yaml";

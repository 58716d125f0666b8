// A way in which a stack reaches beyond its own containers, volumes and folder.

import { posix } from 'node:path';
import { asMap } from '../json.ts';
import { isWithin } from '../paths.ts';
import { type Grant, parseGrant } from './grants.ts';

export interface HostAccess {
  readonly kind: 'privilege' | 'socket' | 'namespace' | 'device' | 'path' | 'volume' | 'unknown';
  /** Who has it, such as `service web` or `job migrate`. */
  readonly user: string;
  /** Completes a sentence that starts with `user`. */
  readonly description: string;
  /** The Compose key, such as `services.web.privileged`. Empty for a job. */
  readonly key: readonly string[];
  /** The entry of `hostAccess.grants` that permits this access. Absent if only `hostAccess.allow` can. */
  readonly needs?: Grant | undefined;
}

export type Reach = Pick<HostAccess, 'kind' | 'description' | 'needs'>;

/** What belongs to the stack. */
export interface Boundary {
  /** The Compose project, whose name starts those of its volumes. */
  readonly project: string;
  /** The absolute paths of the stack's folders, as the model spells them. */
  readonly folders: readonly string[];
  /**
   * The stack's volumes whose names do not start with the project's. A restore gives such names to anonymous volumes.
   */
  readonly volumes?: readonly string[];
}

export const describeHostAccess = ({ user, description }: HostAccess): string => `${user} ${description}`;

export const ENGINE_SOCKET = /\/(?:docker|containerd|podman)\.sock$/;

/** Returns nothing for a path in the stack's folders. `verb` says how the path is used. */
export function checkPath(written: unknown, { folders }: Boundary, verb: string): readonly Reach[] {
  const text = String(written).replaceAll('$$', '$');
  const path = text.startsWith('/') ? posix.resolve(text) : text;
  if (path.startsWith('/') && folders.some((folder) => isWithin(path, folder))) return [];
  // A read-only mount does not limit what a socket does.
  if (ENGINE_SOCKET.test(path)) return [{ kind: 'socket', description: `controls Docker through ${path}` }];
  return [{ kind: 'path', description: `${verb} the host path ${path}` }];
}

/** Like `checkPath`, for a bind mount with the options of Compose's `bind`. */
export function checkBind(
  written: unknown,
  boundary: Boundary,
  isReadOnly: boolean,
  options?: unknown,
): readonly Reach[] {
  const { create_host_path: _creates, propagation = 'private', recursive, ...others } = asMap(options);
  const found = checkPath(written, boundary, isReadOnly ? 'reads' : 'mounts');
  // Shared mounts and SELinux labels change the host beyond the content of the path.
  if (!/^r?(?:private|slave)$/.test(String(propagation)) || Object.values(others).some(Boolean)) return found;
  const mode = isReadOnly && recursive !== 'writable' ? 'ro' : 'rw';
  const needs = parseGrant('paths', `${String(written).replaceAll('$$', '$')}:${mode}`);
  return needs.name.startsWith('/') ? found.map((reach) => ({ ...reach, needs })) : found;
}

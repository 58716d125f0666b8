// A way in which a stack reaches beyond its own containers, volumes and folder.
import { posix } from 'node:path';
import { isWithin } from '../paths.ts';

export interface HostAccess {
  readonly kind: 'privilege' | 'socket' | 'namespace' | 'device' | 'path' | 'volume' | 'unknown';
  /** Who has it, such as `service web` or `job migrate`. */
  readonly user: string;
  /** Completes a sentence that starts with `user`. */
  readonly description: string;
  /** The Compose key, such as `services.web.privileged`. Empty for a job. */
  readonly key: readonly string[];
}

export type Grant = Pick<HostAccess, 'kind' | 'description'>;

/** What belongs to the stack. */
export interface Boundary {
  /** The Compose project, whose name starts those of its volumes. */
  readonly project: string;
  /** The absolute paths of the stack's folders, as the model spells them. */
  readonly folders: readonly string[];
  /** The stack's volumes with other names, which a restore gives to anonymous ones. */
  readonly volumes?: readonly string[];
}

export const describeHostAccess = ({ user, description }: HostAccess): string => `${user} ${description}`;

const ENGINE_SOCKET = /\/(?:docker|containerd|podman)\.sock$/;

/** Returns nothing for a path in the stack's folders. `verb` says how the path is used. */
export function checkPath(written: unknown, { folders }: Boundary, verb: string): readonly Grant[] {
  const text = String(written).replaceAll('$$', '$');
  const path = text.startsWith('/') ? posix.resolve(text) : text;
  if (path.startsWith('/') && folders.some((folder) => isWithin(path, folder))) return [];
  // A read-only mount does not limit what a socket does.
  if (ENGINE_SOCKET.test(path)) return [{ kind: 'socket', description: `controls Docker through ${path}` }];
  return [{ kind: 'path', description: `${verb} the host path ${path}` }];
}

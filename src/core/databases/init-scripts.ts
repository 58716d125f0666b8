// Keeps the init scripts of a database's image from running on the empty server into which a dump is replayed.
import { posix } from 'node:path';
import type { ComposeService } from '../compose/project.ts';
import { isWithin } from '../paths.ts';

const FOLDER = '/docker-entrypoint-initdb.d';

const isElsewhere = ({ target = '' }: { readonly target?: string }): boolean =>
  !isWithin(posix.resolve('/', target), FOLDER);

/**
 * Mounts an empty folder over the init scripts, which also hides those that are part of the image. The dump has all
 * that the scripts once made, and a script that was added later may fail on an empty server.
 */
export function withoutInitScripts(service: ComposeService): ComposeService {
  // A server whose `--init-file` or password file is in that folder does not start without it.
  if (JSON.stringify([service.entrypoint, service.command, service.environment]).includes(FOLDER)) return service;
  return {
    ...service,
    volumes: [...(service.volumes ?? []).filter(isElsewhere), { type: 'tmpfs', target: FOLDER }],
    ...(service.configs && { configs: service.configs.filter(isElsewhere) }),
    ...(service.secrets && { secrets: service.secrets.filter(isElsewhere) }),
  };
}

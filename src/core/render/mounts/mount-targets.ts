// Validates the targets of mounts. Compose accepts a relative one, which the engine rejects only when it creates the container.
import { type ComposeProject, listMounts } from '../../compose/project.ts';
import type { Diagnostic } from '../../spec/diagnostic.ts';
import { findTokens } from '../secrets/token.ts';

const DRIVE = /^[a-z]:[\\/]/i;

export function checkMountTargets(project: ComposeProject): readonly Pick<Diagnostic, 'code' | 'summary' | 'help'>[] {
  return listMounts(project).flatMap(({ service, type, source, target }) => {
    if (target.startsWith('/') || type === 'npipe' || findTokens(target).length > 0) return [];
    const help = [source, target].some((path) => DRIVE.test(path))
      ? 'Compose reads a single letter before `:/` as a Windows drive; use a longer volume name, or the long syntax with `type`, `source` and `target`'
      : 'use an absolute container path, such as `/data`';
    return [
      {
        code: 'COMPOSE_MOUNT_TARGET',
        summary: `service "${service}" has the mount target ${JSON.stringify(target)}, which is not an absolute path`,
        help,
      },
    ];
  });
}

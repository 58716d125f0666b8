// Lists the mounts of a resolved project and validates their targets. Compose accepts a relative target, which the
// engine would reject only when it creates the container.
import { type ComposeProject, listMounts } from '../../compose/project.ts';
import type { Diagnostic } from '../../spec/diagnostic.ts';
import { findTokens } from '../secrets/token.ts';

export interface DeclaredMount {
  readonly service: string;
  readonly type: string;
  /** An absolute path, or the key of a volume; '' for an anonymous one. */
  readonly source: string;
  readonly target: string;
  readonly isReadOnly: boolean;
}

type ComposeMount = Partial<DeclaredMount> & { readonly read_only?: boolean };

/** `text` is the output of `docker compose config --format json`. */
export function listDeclaredMounts(text: string): readonly DeclaredMount[] {
  const { services = {} } = JSON.parse(text) as {
    services?: Readonly<Record<string, { readonly volumes?: readonly ComposeMount[] | null } | null>>;
  };
  return Object.entries(services).flatMap(([service, definition]) =>
    (definition?.volumes ?? []).map(({ type = '', source = '', target = '', read_only: isReadOnly = false }) => ({
      service,
      type,
      source,
      target,
      isReadOnly,
    })),
  );
}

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

// Mount targets: what the services of a resolved project mount, and where. One at what is no path in a container Compose lets pass, and the
// engine refuses it when the container is made.
import type { Diagnostic } from '../spec/diagnostic.ts';
import { findTokens } from './token.ts';

export interface DeclaredMount {
  readonly service: string;
  readonly type: string;
  /** An absolute path, or the key of a volume; '' for an anonymous one. */
  readonly source: string;
  readonly target: string;
  readonly isReadOnly: boolean;
}

type Written = Partial<DeclaredMount> & { readonly read_only?: boolean };

/** `text`: what `docker compose config --format json` says. */
export function declaredMounts(text: string): readonly DeclaredMount[] {
  const { services = {} } = JSON.parse(text) as {
    services?: Readonly<Record<string, { readonly volumes?: readonly Written[] | null } | null>>;
  };
  return Object.entries(services).flatMap(([service, said]) =>
    (said?.volumes ?? []).map(({ type = '', source = '', target = '', read_only: isReadOnly = false }) => ({
      service,
      type,
      source,
      target,
      isReadOnly,
    })),
  );
}

const DRIVE = /^[a-z]:[\\/]/i;

export function mountMistakes(text: string): readonly Pick<Diagnostic, 'code' | 'summary' | 'help'>[] {
  return declaredMounts(text).flatMap(({ service, type, source, target }) => {
    if (target.startsWith('/') || type === 'npipe' || findTokens(target).length > 0) return [];
    const help = [source, target].some((one) => DRIVE.test(one))
      ? 'Compose takes one letter before `:/` for a drive of Windows: give the volume a longer key, or write the mount with `type`, `source` and `target`'
      : 'write the path in the container from its root on, as in `/data`';
    return [
      {
        code: 'COMPOSE_MOUNT_TARGET',
        summary: `service "${service}" mounts something at ${JSON.stringify(target)}, which is no absolute path`,
        help,
      },
    ];
  });
}

// Translates the mounts of a job, with all their Compose options, into the engine's HostConfig.
import { Fault } from '../../../core/fault.ts';
import type { MountOptions } from '../../../core/hook/mount.ts';
import type { JobContainerMount } from './container-spec.ts';

const RECURSIVE: Readonly<Record<string, object>> = {
  disabled: { NonRecursive: true },
  writable: { ReadOnlyNonRecursive: true },
  readonly: { ReadOnlyForceRecursive: true },
};

export function toEngineMounts(
  mounts: readonly JobContainerMount[],
  apiVersion: string,
): { Binds: string[]; Mounts: object[] } {
  for (const mount of mounts) checkSupported(mount, apiVersion);
  return {
    Binds: mounts.filter(needsBindString).map(toBindString),
    Mounts: mounts.filter((mount) => !needsBindString(mount)).map(toMount),
  };
}

/**
 * Throws if the engine is too old for a mount's options. An older engine drops an option that it does not know, such as
 * a subpath, and the job would then see more than its service does.
 */
function checkSupported({ kind, target, options }: JobContainerMount, apiVersion: string): void {
  const minor = minimumApiMinor(kind, options);
  if (Number(apiVersion.split('.')[1]) < minor)
    throw new Fault(
      'ENGINE_TOO_OLD',
      `the mount at ${target} needs engine API 1.${minor}, but the engine has ${apiVersion}`,
    );
}

function minimumApiMinor(kind: JobContainerMount['kind'], { volume, bind }: MountOptions): number {
  if (kind === 'image') return 48;
  if (volume?.subpath) return 45;
  return bind?.recursive === 'readonly' ? 44 : 0;
}

/**
 * Whether a mount must be given in `Binds` as `SOURCE:TARGET:FLAGS`. Only that form can relabel for SELinux. It
 * supports no subpath or recursion, and always creates a missing source.
 */
function needsBindString({ kind, source, createsHostPath, options: { bind, volume } }: JobContainerMount): boolean {
  if (!bind?.selinux || source === '') return false;
  return kind === 'bind' ? createsHostPath && !bind.recursive : !volume?.subpath;
}

function toBindString({ source, target, readOnly, options: { bind, volume } }: JobContainerMount): string {
  const flags = [readOnly ? 'ro' : 'rw', bind?.selinux, bind?.propagation, volume?.nocopy && 'nocopy'];
  return `${source}:${target}:${flags.filter(Boolean).join(',')}`;
}

function toMount({ kind, source, target, readOnly, createsHostPath, options }: JobContainerMount): object {
  const { bind, volume, tmpfs, image, consistency } = options;
  const common = {
    Type: kind,
    Source: source || undefined,
    Target: target,
    ReadOnly: readOnly,
    Consistency: consistency,
  };
  switch (kind) {
    case 'bind':
      return {
        ...common,
        BindOptions: {
          CreateMountpoint: createsHostPath,
          Propagation: bind?.propagation,
          ...RECURSIVE[bind?.recursive ?? ''],
        },
      };
    case 'volume':
      return {
        ...common,
        VolumeOptions: volume && { NoCopy: volume.nocopy, Subpath: volume.subpath, Labels: volume.labels },
      };
    case 'tmpfs':
      return {
        ...common,
        TmpfsOptions: tmpfs && { SizeBytes: Number(tmpfs.size ?? 0), Mode: Number(tmpfs.mode ?? 0) },
      };
    case 'image':
      return { ...common, ImageOptions: image && { Subpath: image.subpath } };
  }
}

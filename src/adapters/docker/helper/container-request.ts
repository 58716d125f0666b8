// Describes a helper container to the engine. It has no log, a read-only root, and only the network, mounts and
// capabilities that it is given.
import { helperLabel, helperOwnerLabel } from './temporary-container.ts';

/** A private folder in memory, which ends with the container. */
export const HELPER_TMP = '/windlass-tmp';

export interface HelperBind {
  /** A path on the node, or the name of a volume. */
  readonly source: string;
  readonly target: string;
  readonly readOnly: boolean;
  readonly isVolume?: boolean;
  /** The engine creates a missing source as a folder. Otherwise a missing source is an error. */
  readonly createsSource?: boolean;
}

export interface HelperSpec {
  /** The image must be on the node already, because it is never pulled. */
  readonly image: string;
  readonly binds: readonly HelperBind[];
  readonly capabilities: readonly string[];
  /** Defaults to `/`. */
  readonly workDir?: string;
  /** Addresses that the container occupies, so that no other gets them. Without a network, the container has none. */
  readonly reserves?: { readonly network: string; readonly addresses: readonly string[] } | undefined;
}

/** `role` and `owner` become labels, which say what the container is for and which process created it. */
export function buildCreateRequest(
  { image, binds, capabilities, workDir = '/', reserves }: HelperSpec,
  { role, owner, command }: { readonly role: string; readonly owner: string; readonly command: readonly string[] },
): unknown {
  return {
    Image: image,
    Entrypoint: command,
    // Process 1 ignores SIGTERM, which would delay the engine's shutdown.
    StopSignal: 'SIGKILL',
    Cmd: [],
    Env: ['LC_ALL=C'],
    User: '0:0',
    WorkingDir: workDir,
    OpenStdin: true,
    StdinOnce: true,
    AttachStdin: true,
    Healthcheck: { Test: ['NONE'] },
    Labels: { [helperLabel]: role, [helperOwnerLabel]: owner },
    NetworkDisabled: !reserves,
    NetworkingConfig: reserves && {
      EndpointsConfig: {
        [reserves.network]: {
          IPAMConfig: Object.fromEntries(
            reserves.addresses.map((address) => [address.includes(':') ? 'IPv6Address' : 'IPv4Address', address]),
          ),
        },
      },
    },
    HostConfig: {
      AutoRemove: true,
      NetworkMode: reserves?.network ?? 'none',
      // Under userns-remap, only the host's root can read every file and keep every owner.
      UsernsMode: 'host',
      ReadonlyRootfs: true,
      // A log driver would store a copy of all data that passes.
      LogConfig: { Type: 'none' },
      SecurityOpt: ['no-new-privileges', 'label=disable'],
      CapDrop: ['ALL'],
      CapAdd: capabilities,
      Tmpfs: { [HELPER_TMP]: 'mode=700' },
      Binds: binds
        .filter((bind) => bind.createsSource)
        .map(({ source, target, readOnly }) => `${source}:${target}:${readOnly ? 'ro' : 'rw'}`),
      Mounts: binds
        .filter((bind) => !bind.createsSource)
        .map(({ source, target, readOnly, isVolume }) => ({
          Source: source,
          Target: target,
          ReadOnly: readOnly,
          ...(isVolume ? { Type: 'volume', VolumeOptions: { NoCopy: true } } : { Type: 'bind' }),
        })),
    },
  };
}

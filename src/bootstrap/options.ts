// The settings from which the dependencies are created.

import type { SourceAccess } from '../adapters/git/fetch/credentials.ts';
import type { SubmoduleAccess } from '../adapters/git/submodules/origins.ts';
import type { ExternalRepositoryOptions } from '../adapters/restic/external-repository.ts';
import type { RetentionPolicy } from '../core/archive/retention.ts';
import type { StoreLocation } from '../core/archive/store-config.ts';
import type { ForgeAddress } from '../core/forge/address.ts';
import type { HostAccessPolicy } from '../core/host-access/policy.ts';
import type { HeartbeatSettings, ReceiverSettings } from '../core/notify/receiver-settings.ts';
import type { Controller, SecretStore } from '../core/spec/kinds/controller.ts';
import type { RehearsalLimits } from '../core/status/rehearsal.ts';
import type { Dependencies } from '../operations/dependencies.ts';
import type { SourceSpec } from '../ports/source.ts';
import type { StoreCheckSettings } from '../ports/store-health.ts';
import type { TrustConfig } from '../ports/trust-config.ts';

export interface SettingsFile {
  /** An absolute path, the same however the command line named the file's folder. */
  readonly path: string;
  /** The folder from which its relative paths start. */
  readonly workDir: string;
  readonly text: string;
  readonly config: Controller;
}

export interface DependencyOptions {
  /** The windlass.yaml that these options come from. */
  readonly settingsFile?: SettingsFile;
  /** The directory is created with mode 0700 if it is missing. */
  readonly stateDir: string;
  readonly source: SourceSpec;
  /** Reads one commit or the working tree through a temporary mirror, and leaves the state directory's mirror alone. */
  readonly snapshot?: 'commit' | 'worktree';
  /** The credentials for a private repository. */
  readonly access?: SourceAccess;
  /** Default: submodules are read only from a source that is a checkout. */
  readonly submodules?: readonly SubmoduleAccess[];
  /** Default: pull requests get no comments. */
  readonly forge?: ForgeSettings;
  /**
   * Turns on the status document, in which the controller publishes its state to the repository. Without a credential
   * of its own, it is pushed with `access`.
   */
  readonly status?: Pick<SourceAccess, 'username' | 'passwordFile' | 'sshKeyFile'>;
  /** The engine's address. By default it is found the way the Docker CLI finds it. */
  readonly host?: string;
  /** Enables TLS for `host` with the ca.pem, cert.pem and key.pem in this directory. */
  readonly tlsDirectory?: string;
  /** The nodes in windlass.yaml. `host` and `tlsDirectory` above override the entry `local`. */
  readonly engines?: Readonly<Record<string, NodeOptions>>;
  readonly settleMs?: number;
  readonly settleSamples?: number;
  readonly pruneLimit?: number;
  readonly concurrency?: number;
  readonly timeoutMs?: number;
  readonly windows?: Dependencies['settings']['windows'];
  /** Default: embedded in the state directory. */
  readonly vault?:
    | { readonly kind: 'embedded'; readonly identityFile?: string }
    | {
        readonly kind: 'openbao';
        readonly address: string;
        readonly mount: string;
        readonly prefix: string;
        /** The age key that decrypts SOPS files. Default: `age.key` in the state directory. */
        readonly identityFile?: string;
        /** Default: the token in `WINDLASS_VAULT_TOKEN`. */
        readonly tokenFile?: string;
        readonly namespace?: string;
        readonly caFile?: string;
      };
  /**
   * The variables that `ref+env` may read besides WINDLASS_SECRET_*, the directory for `ref+file`, and the external
   * secret stores.
   */
  readonly secrets?: {
    readonly environment?: readonly string[];
    readonly directory?: string;
    readonly stores?: Readonly<Record<string, SecretStore>>;
  };
  /** An absolute path, or null for no overlay. Default: the overlay stored in the state. */
  readonly overlay?: string | null;
  /** Where an absolute `env_file` may be, besides the overlay and `secrets.directory`. */
  readonly envFileDirectories?: readonly string[];
  readonly nodes?: Dependencies['settings']['nodes'];
  readonly trust?: TrustOptions;
  readonly hostAccess?: HostAccessPolicy;
  readonly rehearsals?: RehearsalLimits;
  readonly rehearsesPullRequests?: boolean;
  readonly removesPulledImages?: boolean;
  readonly archives?: ArchiveOptions;
  readonly receivers?: readonly ReceiverSettings[];
  readonly heartbeat?: HeartbeatSettings;
  readonly publicUrl?: string;
}

export interface NodeOptions {
  readonly host?: string;
  readonly context?: string;
  readonly tlsDirectory?: string;
  readonly sshKeyFile?: string;
  readonly knownHostsFile?: string;
  /** The other managers of the node's Swarm: the name of a node, or the settings of an address. */
  readonly managers?: readonly (string | NodeOptions)[];
  /** Replaces the helper image that is built from the controller's own programs. */
  readonly helperImage?: string;
  /** An absolute path on the node's host. It replaces the controller's overlay for the node's stacks. */
  readonly overlay?: string;
}

export interface ForgeSettings extends ForgeAddress {
  readonly tokenFile: string;
  readonly allowsForks: boolean;
}

export interface ArchiveOptions {
  /** Default: `archives` in the state directory. */
  readonly place?: StoreLocation;
  /** The secondary stores that receive a copy of each archive. */
  readonly replicas?: readonly {
    readonly name: string;
    readonly place: StoreLocation;
    readonly keep?: RetentionPolicy;
    readonly uploadBytesPerSecond?: number;
    readonly check?: Partial<StoreCheckSettings>;
  }[];
  /** How the stores are checked. A replica's own values go first. */
  readonly check?: Partial<StoreCheckSettings>;
  readonly helperImage?: string;
  readonly hostRoots?: readonly string[];
  readonly recipients?: readonly string[];
  /** The base64 public keys of other controllers whose archives are trusted. */
  readonly trustedKeys?: readonly string[];
  /** Default: restic uses the repositories inside the main store. */
  readonly restic?: Pick<ExternalRepositoryOptions, 'repository' | 'passwordFile' | 'environmentFile'> & {
    /** If set, this repository gets no new backups, which go to the main store instead. */
    readonly isRetired?: boolean;
  };
}

export interface TrustOptions extends Pick<TrustConfig, 'deploy' | 'anchor'> {
  readonly allowedSignersFile?: string;
  readonly keyringFile?: string;
  readonly revokedFile?: string;
}

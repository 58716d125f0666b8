// Loads the settings of a command. Flags override the environment, which overrides windlass.yaml and the defaults.
import { existsSync, readFileSync, statSync } from 'node:fs';
import { homedir } from 'node:os';
import { basename, join, resolve } from 'node:path';
import { durationFlag, type Flags, textFlag, UsageError } from './cli/command.ts';
import { type ArchiveStoreConfig, parseStoreLocation, type StoreLocation } from './core/archive/store-config.ts';
import { parseDuration } from './core/spec/duration.ts';
import type { Controller } from './core/spec/kinds/controller.ts';
import { type DeployWindow, validateWindow } from './core/status/deploy-window.ts';
import { resolveAddress, resolveSource } from './source-settings.ts';
import type { ArchiveOptions, DependencyOptions } from './wire.ts';

const MAX_CONFIG_BYTES = 1024 * 1024;

export class InvalidConfig extends Error {
  override readonly name = 'InvalidConfig';
  readonly diagnostics: readonly unknown[];
  constructor(diagnostics: readonly unknown[]) {
    super('the controller configuration is invalid');
    this.diagnostics = diagnostics;
  }
}

export interface LoadedSettings extends Omit<DependencyOptions, 'source'> {
  /** Null if no source is configured. */
  readonly source: DependencyOptions['source'] | null;
  readonly pollMs?: number;
  readonly intervalMs?: number;
  /** The settings in windlass.yaml that this version does not support. */
  readonly unsupported: readonly string[];
}

/** With `detached`, a local clone may have a detached HEAD, as is usual in CI. Throws UsageError or InvalidConfig. */
export async function loadSettings(flags: Flags, { detached = false } = {}): Promise<LoadedSettings> {
  const config = await readConfigFile(textFlag(flags, 'config'));
  const declared = config?.sources?.[0];
  const sourceOverride = textFlag(flags, 'source') ?? (process.env['WINDLASS_SOURCE'] || undefined);
  const url = sourceOverride ?? declared?.url;
  // The ref in windlass.yaml applies only to the repository configured there.
  const ref = textFlag(flags, 'ref') ?? (sourceOverride === undefined ? declared?.ref : undefined);
  const state = textFlag(flags, 'state') ?? (process.env['WINDLASS_STATE'] || undefined) ?? config?.state;
  const settleMs =
    flags['settle'] === undefined ? parseOptionalDuration(config?.reconcile?.settle) : durationFlag(flags, 'settle', 0);
  const host = textFlag(flags, 'host') ?? config?.nodes?.['local']?.host;
  const { concurrency, pruneLimit, interval, timeout, windows = [] } = config?.reconcile ?? {};
  const timeoutMs = parseOptionalDuration(timeout);
  const pollMs = parseOptionalDuration(declared?.poll);
  const intervalMs = parseOptionalDuration(interval);
  return {
    stateDir: resolveStateDir(state),
    source: url ? resolveSource(declared?.name ?? 'main', resolveAddress(url), ref, detached) : null,
    ...(sourceOverride === undefined || sourceOverride === declared?.url ? parseAccess(declared) : {}),
    ...(host ? { host } : {}),
    ...(settleMs === undefined ? {} : { settleMs }),
    ...(concurrency === undefined ? {} : { concurrency }),
    ...(timeoutMs === undefined ? {} : { timeoutMs }),
    windows: windows.map(parseWindow),
    ...(pruneLimit === undefined ? {} : { pruneLimit: pruneLimit / 100 }),
    ...(pollMs === undefined ? {} : { pollMs }),
    ...(intervalMs === undefined ? {} : { intervalMs }),
    nodes: parseNodes(config),
    ...parseTrust(config),
    ...parseArchives(config),
    ...parseVault(config),
    ...parseOverlay(flags, config),
    envFileDirectories: (config?.envFileDirectories ?? []).map((directory) => resolve(directory)),
    unsupported: listUnsupported(config),
  };
}

async function readConfigFile(path: string | undefined): Promise<Controller | null> {
  const file = path ?? 'windlass.yaml';
  if (!existsSync(file)) {
    if (path === undefined) return null;
    throw new UsageError(`the configuration file ${file} does not exist`);
  }
  if (statSync(file).size > MAX_CONFIG_BYTES)
    throw new UsageError(`the configuration file ${file} is too large: the limit is 1 MiB`);
  const { checkText } = await import('./core/spec/validate/check-document.ts');
  const text = readFileSync(file, 'utf8');
  const checked = checkText('Controller', basename(file), text);
  if (checked.value !== null) return checked.value;
  // A diagnostic must not quote the token in a URL.
  const masked = text.replace(/(?<=https?:\/\/)[^\s/]+(?=@)/gi, (login) => login.replace(/\w/g, 'x'));
  throw new InvalidConfig(checkText('Controller', basename(file), masked).diagnostics);
}

function parseOverlay(flags: Flags, config: Controller | null): Pick<DependencyOptions, 'overlay'> {
  const overlay = textFlag(flags, 'overlay') ?? (process.env['WINDLASS_OVERLAY'] || undefined) ?? config?.overlay;
  if (overlay === undefined) return {};
  if (overlay === '') throw new UsageError('--overlay is empty: name a directory, or `none` to stop using one');
  return { overlay: overlay === 'none' ? null : resolve(overlay) };
}

function parseArchives(config: Controller | null): Pick<DependencyOptions, 'archives'> {
  const { helperImage, recipients, restic, replicas = [], trustedKeys, ...main } = config?.archives ?? {};
  const place = parseStore(main, 'archives');
  const names = new Set<string>();
  for (const { name } of replicas) {
    if (names.has(name)) throw new UsageError(`windlass.yaml: archives.replicas has two replicas named ${name}`);
    names.add(name);
  }
  return {
    archives: {
      ...(restic ? { restic: parseRestic(restic) } : {}),
      ...(place.kind === 'dir' && place.directory === null ? {} : { place }),
      ...(replicas.length === 0
        ? {}
        : {
            replicas: replicas.map(({ name, ...store }) => ({
              name,
              place: parseStore(store, `archives.replicas.${name}`),
            })),
          }),
      ...(helperImage ? { helperImage } : {}),
      ...(recipients ? { recipients } : {}),
      ...(trustedKeys ? { trustedKeys } : {}),
    },
  };
}

/** Like all paths in windlass.yaml, these are relative to the working directory. */
function parseStore(store: ArchiveStoreConfig, field: string): StoreLocation {
  const paths = ['directory', 'caFile', 'credentialsFile', 'sshKeyFile', 'knownHostsFile'] as const;
  const absolute = Object.fromEntries(
    paths.flatMap((key) => (store[key] === undefined ? [] : [[key, resolve(store[key])]])),
  );
  const place = parseStoreLocation({ ...store, ...absolute }, field);
  if ('error' in place) throw new UsageError(`windlass.yaml: ${place.error}`);
  if (field !== 'archives' && place.kind === 'dir' && place.directory === null)
    throw new UsageError(`windlass.yaml: ${field}.directory is missing: set it to the replica's folder`);
  return place;
}

function parseRestic({
  repository,
  passwordFile,
  environmentFile,
}: NonNullable<NonNullable<Controller['archives']>['restic']>): NonNullable<ArchiveOptions['restic']> {
  // Addresses such as `sftp:…` are passed to restic unchanged. An address without a scheme is a local folder.
  const isFolder = !/^[a-z0-9]+:/.test(repository);
  return {
    repository: isFolder ? resolve(repository) : repository,
    passwordFile: resolve(passwordFile),
    ...(environmentFile === undefined ? {} : { environmentFile: resolve(environmentFile) }),
  };
}

const CLOCK_SKEW_MS = 5 * 60_000;
const MAX_LIFETIME_MS = 30 * 24 * 3600_000;

function parseTrust(config: Controller | null): Pick<DependencyOptions, 'trust'> {
  const { trust } = config ?? {};
  if (!trust) return {};
  const { deploy = 'none', anchor, allowedSignersFile, keyringFile, revokedFile } = trust;
  // Without a trusted key nothing could ever be deployed, so fail early.
  if (deploy !== 'none' && !anchor && !allowedSignersFile && !keyringFile)
    throw new UsageError(
      `windlass.yaml: trust.deploy is ${deploy}, but no trusted signers are configured\n  help     add trust.anchor (from \`windlass trust init\`), or trust.allowedSignersFile`,
    );
  return {
    trust: {
      deploy,
      anchor: anchor
        ? {
            fleetId: anchor.fleet,
            ref: anchor.ref,
            genesis: anchor.genesis,
            environment: anchor.environment,
            policySha256: anchor.policy,
            clockSkewMs: parseOptionalDuration(trust.clockSkew) ?? CLOCK_SKEW_MS,
            maxLifetimeMs: parseOptionalDuration(trust.maxLifetime) ?? MAX_LIFETIME_MS,
          }
        : null,
      ...(allowedSignersFile ? { allowedSignersFile } : {}),
      ...(keyringFile ? { keyringFile } : {}),
      ...(revokedFile ? { revokedFile } : {}),
    },
  };
}

function listUnsupported(config: Controller | null): readonly string[] {
  if (!config) return [];
  const { sources = [], nodes = {}, vault } = config;
  return [
    ...(sources.length > 1 ? ['sources after the first'] : []),
    ...Object.keys(nodes)
      .filter((name) => name !== 'local')
      .map((name) => `nodes.${name}`),
    ...(vault?.kind === 'openbao'
      ? []
      : (['address', 'mount', 'prefix', 'tokenFile'] as const)
          .filter((key) => vault?.[key] !== undefined)
          .map((key) => `vault.${key} without vault.kind: openbao`)),
    ...(vault?.kind === 'sops' ? ['vault.kind: sops (ref+sops works with each kind)'] : []),
    ...(['api', 'notify'] as const).filter((key) => config[key] !== undefined),
  ];
}

function parseWindow(
  { allow, duration: length, timezone = 'UTC' }: NonNullable<NonNullable<Controller['reconcile']>['windows']>[number],
  index: number,
): DeployWindow {
  const window = { allow, durationMs: parseOptionalDuration(length) ?? 0, timezone };
  const problem = validateWindow(window);
  if (problem !== null) throw new UsageError(`windlass.yaml: reconcile.windows[${index}]: ${problem}`);
  return window;
}

/** The credentials apply only to the repository in windlass.yaml, and must never be sent to another. */
function parseAccess(
  source: NonNullable<Controller['sources']>[number] | undefined,
): Pick<DependencyOptions, 'access'> {
  if (!source) return {};
  const { username } = source;
  const files = (['passwordFile', 'sshKeyFile', 'knownHostsFile', 'caFile'] as const).flatMap((key) =>
    source[key] === undefined ? [] : [[key, resolve(source[key])]],
  );
  return { access: { ...(username === undefined ? {} : { username }), ...Object.fromEntries(files) } };
}

function parseNodes(config: Controller | null): NonNullable<DependencyOptions['nodes']> {
  return Object.fromEntries(
    Object.entries(config?.nodes ?? {}).map(([name, { id, ip, meshIp, internalIp, hostname }]) => [
      name,
      Object.fromEntries(
        Object.entries({ id, ip, 'mesh-ip': meshIp, 'internal-ip': internalIp, hostname }).filter(([, value]) => value),
      ),
    ]),
  );
}

function parseVault(config: Controller | null): Pick<DependencyOptions, 'vault' | 'secrets'> {
  const { vault, secrets } = config ?? {};
  const { environment, directory } = secrets ?? {};
  const providers = secrets
    ? {
        secrets: {
          ...(environment ? { environment } : {}),
          ...(directory === undefined ? {} : { directory: resolve(directory) }),
        },
      }
    : {};
  const file = vault?.identityFile === undefined ? {} : { identityFile: resolve(vault.identityFile) };
  if (vault?.kind !== 'openbao') return { ...providers, vault: { kind: 'embedded', ...file } };
  const { address, tokenFile, mount = 'secret', prefix = 'windlass' } = vault;
  if (address === undefined)
    throw new UsageError(
      'windlass.yaml: vault.kind: openbao requires vault.address\n  help     set it to the URL of the vault',
    );
  const token = tokenFile === undefined ? {} : { tokenFile: resolve(tokenFile) };
  return { ...providers, vault: { kind: 'openbao', address, mount, prefix, ...file, ...token } };
}

const parseOptionalDuration = (text: string | undefined): number | undefined =>
  text === undefined ? undefined : (parseDuration(text) ?? undefined);

function resolveStateDir(path: string | undefined): string {
  // An unset variable in a script must not fall back to the state of a production controller.
  if (path === '') throw new UsageError('--state is empty: name a directory');
  if (path) return resolve(path);
  if (process.getuid?.() === 0) return '/var/lib/windlass';
  return join(process.env['XDG_STATE_HOME'] || join(homedir(), '.local', 'state'), 'windlass');
}

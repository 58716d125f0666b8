// Parses the archive settings of windlass.yaml.
import { resolve } from 'node:path';
import { parseBudget } from '../../core/archive/check-budget.ts';
import { type ArchiveStoreConfig, parseStoreLocation, type StoreLocation } from '../../core/archive/store-config.ts';
import { MIN_UPLOAD_RATE, parseUploadRate } from '../../core/archive/upload-rate.ts';
import { parseDuration } from '../../core/spec/duration.ts';
import type { Controller } from '../../core/spec/kinds/controller.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { ArchiveOptions, DependencyOptions } from '../options.ts';
import { resolvePaths } from './paths.ts';

export function parseArchives(config: Controller | null): Pick<DependencyOptions, 'archives'> {
  const {
    check,
    helperImage,
    hostRoots,
    recipients,
    restic,
    replicas = [],
    trustedKeys,
    ...main
  } = config?.archives ?? {};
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
            replicas: replicas.map(({ name, keep, check, uploadLimit, ...store }) => ({
              name,
              place: parseStore(store, `archives.replicas.${name}`),
              ...(keep && { keep }),
              ...(check && { check: parseCheck(check, `archives.replicas.${name}`) }),
              ...(uploadLimit !== undefined && { uploadBytesPerSecond: parseUploadLimit(uploadLimit, name) }),
            })),
          }),
      ...(check && { check: parseCheck(check, 'archives') }),
      ...(hostRoots ? { hostRoots: hostRoots.map((root) => resolve(root)) } : {}),
      ...(helperImage ? { helperImage } : {}),
      ...(recipients ? { recipients } : {}),
      ...(trustedKeys ? { trustedKeys } : {}),
    },
  };
}

function parseCheck(
  { interval, budget }: NonNullable<NonNullable<Controller['archives']>['check']>,
  store: string,
): NonNullable<ArchiveOptions['check']> {
  const settings: { intervalMs?: number; budgetBytes?: number } = {};
  if (budget !== undefined) settings.budgetBytes = budget === 0 ? 0 : parseBudget(budget);
  if (interval === undefined) return settings;
  settings.intervalMs = parseDuration(interval) ?? 0;
  if (settings.intervalMs >= 1000) return settings;
  throw new UsageError(
    `windlass.yaml: ${store}.check.interval must be at least 1s; to read no sample, set \`budget: 0\``,
  );
}

function parseUploadLimit(text: string, replica: string): number {
  const rate = parseUploadRate(text);
  if (rate !== null && rate >= MIN_UPLOAD_RATE) return rate;
  throw new UsageError(
    `windlass.yaml: archives.replicas.${replica}.uploadLimit must be at least ${MIN_UPLOAD_RATE / 1024}KiB/s; remove it to upload without a limit`,
  );
}

function parseStore(store: ArchiveStoreConfig, field: string): StoreLocation {
  const { directory, caFile, credentialsFile, sshKeyFile, knownHostsFile } = store;
  const absolute = resolvePaths({ directory, caFile, credentialsFile, sshKeyFile, knownHostsFile });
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
  retired,
}: NonNullable<NonNullable<Controller['archives']>['restic']>): NonNullable<ArchiveOptions['restic']> {
  // Addresses such as `sftp:…` are passed to restic unchanged. An address without a scheme is a local folder.
  const isFolder = !/^[a-z0-9]+:/.test(repository);
  return {
    repository: isFolder ? resolve(repository) : repository,
    passwordFile: resolve(passwordFile),
    ...resolvePaths({ environmentFile }),
    ...(retired && { isRetired: true }),
  };
}

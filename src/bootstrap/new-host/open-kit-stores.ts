// Reaches the stores of a lost controller with its recovery kit, before anything is written to its final place.
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createBackupSeal } from '../../adapters/archive/backup-seal.ts';
import { DirStore } from '../../adapters/archive/directory/dir-store.ts';
import { openRemoteStore } from '../../adapters/archive/open-remote-store.ts';
import { openSigningKey, SIGNING_KEY_FILE } from '../../adapters/archive/signing.ts';
import { redactor } from '../../adapters/process/redact.ts';
import { openAgeIdentity } from '../../adapters/vault/identity.ts';
import { Fault } from '../../core/fault.ts';
import type { RecoveryKit } from '../../core/self-backup/contents.ts';
import { type NewLayout, redirectPaths, relocateSetup } from '../../core/self-backup/relocate.ts';
import type { Controller } from '../../core/spec/kinds/controller.ts';
import { BackupStore } from '../../operations/archive/own-backup-store.ts';
import type { ArchiveStore } from '../../ports/archive-store.ts';
import { openBackupPlaces } from '../backup-places.ts';
import { parseArchives } from '../settings/archives.ts';
import { parseConfigText } from '../settings/config-file.ts';

export interface KitStoresInput {
  readonly kit: RecoveryKit;
  readonly layout: NewLayout;
  /** This host's windlass.yaml with --keep-settings, or null to use the settings in the kit. */
  readonly ownConfig: Controller | null;
  /** A private folder for the kit's credentials, which the caller removes. */
  readonly scratchDir: string;
}

/**
 * Opens the stores that the kit names, calls `use` and closes them. A credential file or variable that this host
 * already has takes precedence over the kit's, so that the operator can replace an outdated credential.
 */
export async function withKitStores<T>(
  { kit, layout, ownConfig, scratchDir }: KitStoresInput,
  use: (stores: readonly BackupStore[], archiveStores: readonly ArchiveStore[]) => Promise<T>,
): Promise<T> {
  const relocated = relocateSetup(kit, await parseConfigText('windlass.yaml', kit.settingsText), layout);
  mkdirSync(scratchDir, { recursive: true, mode: 0o700 });
  const writeScratch = (name: string, content: string | Uint8Array): string => {
    writeFileSync(join(scratchDir, name), content, { mode: 0o600 });
    return join(scratchDir, name);
  };
  const locate = (path: string): string => {
    const index = relocated.files.findIndex((file) => file.path === path);
    const file = relocated.files[index];
    return file && !existsSync(path) ? writeScratch(`file-${index}`, Buffer.from(file.base64, 'base64')) : path;
  };
  const config = ownConfig ?? (await parseConfigText('windlass.yaml', relocated.settingsText));
  const { archives = {} } = parseArchives(redirectPaths(config, layout.workDir, locate));
  writeScratch(SIGNING_KEY_FILE, kit.signingKey);
  const signingKey = openSigningKey(scratchDir);
  const identity = openAgeIdentity({ directory: scratchDir, key: kit.ageKey, redactor });
  const env = { ...relocated.variables, ...process.env };
  const secret = async (reference: string): Promise<string> => {
    const value = (reference.startsWith('ref+env://') && env[reference.slice(10)]) || kit.secrets[reference];
    if (!value)
      throw new Fault('SECRET_REFUSED', `windlass.yaml refers to the secret ${reference}, which the kit lacks`);
    redactor.add(value);
    return value;
  };
  const tools = { secret, identity, env, redactor };
  const places = openBackupPlaces(kit.controller, layout.stateDir, archives, tools);
  // Only manifests are read from the archive stores here. A remote store connects on first use.
  const archiveStores = [archives.place, ...(archives.replicas ?? []).map(({ place }) => place)].map((place) =>
    place && place.kind !== 'dir'
      ? openRemoteStore(place, { ...tools, recipients: [] }).store
      : new DirStore({ directory: place?.directory ?? join(layout.stateDir, 'archives') }),
  );
  const seal = createBackupSeal(() => signingKey, identity);
  try {
    return await use(
      places.map((place) => new BackupStore(place, seal, kit.controller)),
      archiveStores,
    );
  } finally {
    for (const store of [...places.map((place) => place.store), ...archiveStores]) await store.close().catch(() => {});
  }
}

// Gives the controller's own backup access to its settings, keys, databases and stores. Nothing is opened until it is
// used.

import { existsSync, readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { dirname, isAbsolute, join } from 'node:path';
import { createBackupSeal } from '../adapters/archive/backup-seal.ts';
import type { RemoteStoreDependencies } from '../adapters/archive/open-remote-store.ts';
import { openSigningKey, SIGNING_KEY_FILE, type SigningKey } from '../adapters/archive/signing.ts';
import { pathExists, readFromDisk } from '../adapters/files/disk-calls.ts';
import { replacePrivateFile } from '../adapters/files/private-file.ts';
import { markFiles, readFiles } from '../adapters/files/saved-files.ts';
import { assertDurable, findVolatility } from '../adapters/files/volatile-paths.ts';
import { type Database, openDatabase } from '../adapters/sqlite/database.ts';
import { dumpStore, dumpVault, markStore, markVault } from '../adapters/sqlite/dump.ts';
import { STORE_SCHEMA } from '../adapters/sqlite/schema.ts';
import { VAULT_SCHEMA } from '../adapters/vault/embedded.ts';
import type { AgeIdentitySource } from '../adapters/vault/identity.ts';
import { encryptKit } from '../adapters/vault/kit-file.ts';
import { Fault } from '../core/fault.ts';
import { listNamedPaths } from '../core/self-backup/named-paths.ts';
import { findDefaultSopsKeyFile, selectVariables } from '../core/self-backup/variables.ts';
import type { BackupPlace, Installation } from '../ports/installation.ts';
import { openBackupPlaces } from './backup-places.ts';
import type { DependencyOptions } from './options.ts';
import { readInstalledAtMs } from './package-files.ts';
import { parseConfigText } from './settings/config-file.ts';
import { createRecord, getRecordPath, listChangedSettings, tryReadRecord } from './settings/record.ts';

const EMPTY_SETTINGS = 'apiVersion: windlass/v1\nkind: Controller\n';

export interface OpenInstallation extends Installation {
  close(): Promise<void>;
}

export function openInstallation(
  { settingsFile, archives = {} }: DependencyOptions,
  { stateDir, overlay }: { readonly stateDir: string; readonly overlay: string | null },
  tools: Omit<RemoteStoreDependencies, 'recipients'> & { readonly identity: AgeIdentitySource },
): OpenInstallation {
  let settings: Awaited<ReturnType<Installation['readSettings']>> = settingsFile ?? {
    text: EMPTY_SETTINGS,
    config: null,
  };
  const hasRelativePaths = listNamedPaths(settings.config).some(({ path }) => !isAbsolute(path));
  const workDir = !settingsFile ? stateDir : hasRelativePaths ? settingsFile.workDir : dirname(settingsFile.path);
  const places = new Map<string, readonly BackupPlace[]>();
  let signingKey: SigningKey | undefined;
  let store: Database | undefined;
  let vault: Database | undefined;
  const getSigningKey = (): SigningKey => (signingKey ??= openSigningKey(stateDir));
  const getStore = (): Database =>
    (store ??= openDatabase({ directory: stateDir, name: 'windlass.db', schema: STORE_SCHEMA }));
  const findVault = (): Database | undefined => {
    if (existsSync(join(stateDir, 'vault.db')))
      vault ??= openDatabase({ directory: stateDir, name: 'vault.db', schema: VAULT_SCHEMA });
    return vault;
  };
  const sopsKeyFile = findDefaultSopsKeyFile(process.env, process.platform === 'darwin');
  return {
    layout: { settingsPath: settingsFile?.path ?? null, workDir, stateDir, overlay },
    keyFiles: [
      ...['age.key', SIGNING_KEY_FILE, 'git/known_hosts'].map((name) => join(stateDir, name)),
      ...(sopsKeyFile === null ? [] : [sopsKeyFile]),
    ],
    seal: createBackupSeal(getSigningKey, tools.identity),
    async readSettings() {
      try {
        const text = settingsFile
          ? await readFromDisk(settingsFile.path, () => readFile(settingsFile.path, 'utf8'))
          : settings.text;
        if (text !== settings.text) settings = { text, config: await parseConfigText('windlass.yaml', text) };
      } catch {
        // Someone may be editing the file, and the controller still runs with the earlier settings.
      }
      return settings;
    },
    recordController(owner, listen) {
      replaceFile(
        getRecordPath(stateDir),
        `${JSON.stringify(createRecord(stateDir, settingsFile, { owner, listen }))}\n`,
      );
    },
    compareWithController(owner) {
      const record = tryReadRecord(stateDir);
      if (record?.owner !== owner) return null;
      return { settingsPath: record.settingsPath, changed: listChangedSettings(record, settingsFile) };
    },
    readInstalledAtMs,
    readVariables: (config) => selectVariables(config, process.env),
    async readKeys() {
      getSigningKey();
      const ageKey = await tools.identity.readOrCreate();
      return { ageKey, signingKey: readFileSync(join(stateDir, SIGNING_KEY_FILE), 'utf8') };
    },
    resolveSecret: tools.secret,
    markState(ignored) {
      const secrets = findVault();
      return `${markStore(getStore(), ignored)} ${secrets ? markVault(secrets) : ''}`;
    },
    dumpState(omitted) {
      // The state is dumped before the vault. A deploy stores its secrets before its record, so this order misses no
      // secret of a deployed stack.
      const state = dumpStore(getStore(), omitted);
      const secrets = findVault();
      return { state, vault: secrets ? dumpVault(secrets) : null };
    },
    markFiles,
    readFiles,
    exists: (path) => pathExists(path),
    findVolatility: (path) => findVolatility(path, stateDir),
    assertDurable: (path) => assertDurable(path, stateDir),
    openPlaces(controller) {
      const opened = places.get(controller) ?? openBackupPlaces(controller, stateDir, archives, tools);
      places.set(controller, opened);
      return opened;
    },
    async writeKit(path, text, lock) {
      replaceFile(path, await encryptKit(text, lock));
    },
    async close() {
      for (const place of [...places.values()].flat()) await place.store.close().catch(() => {});
      store?.close();
      vault?.close();
    },
  };
}

const replaceFile = (path: string, text: string): void =>
  replacePrivateFile(path, text, (reason, cause) => new Fault('FILES_FAILED', `${path} ${reason}`, { cause }));

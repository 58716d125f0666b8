// Collects the content of a recovery kit, and finds what has changed since the last one.
import { createHmac } from 'node:crypto';
import { CONTENTS_VERSION, KIT_FORMAT, type RecoveryKit } from '../../core/self-backup/contents.ts';
import { isRenewed, listNamedFiles, listNamedPaths, listStoreReferences } from '../../core/self-backup/named-paths.ts';
import { AGE_KEY_PART, type KitRecord, type SelfBackupRecord } from '../../state/records/self-backup.ts';
import { type BackupDependencies, describeSetup, listCredentialRoots, readRecordedVariables } from './collect-setup.ts';

interface CollectedKit {
  readonly kit: RecoveryKit;
  readonly digests: KitRecord['digests'];
}

export async function collectKit(deps: BackupDependencies, record: SelfBackupRecord): Promise<CollectedKit> {
  const { installation, clock } = deps;
  const keys = await installation.readKeys();
  const { text, config } = await installation.readSettings();
  const variables = { ...(await readRecordedVariables(deps)), ...installation.readVariables(config) };
  const saved = await installation.readFiles(listCredentialRoots(deps, config, variables));
  const secrets: Record<string, string> = {};
  for (const reference of listStoreReferences(config)) secrets[reference] = await installation.resolveSecret(reference);
  const kit: RecoveryKit = {
    format: KIT_FORMAT,
    version: CONTENTS_VERSION,
    controller: record.id,
    generation: record.generation,
    madeAtMs: Math.floor(clock.nowMs()),
    ...describeSetup(deps, text, variables, saved),
    ...keys,
    secrets,
  };
  const renewed = listNamedFiles(listNamedPaths(config).filter(isRenewed), kit.workDir);
  const parts = {
    'windlass.yaml': JSON.stringify(config),
    'the state directory': kit.stateDir,
    [AGE_KEY_PART]: kit.ageKey,
    ...Object.fromEntries(kit.files.flatMap(({ path, base64 }) => (renewed.includes(path) ? [] : [[path, base64]]))),
    ...Object.fromEntries(Object.entries(variables).map(([name, value]) => [`$${name}`, value])),
    ...secrets,
  };
  const digests = Object.entries(parts).map(([name, value]) => [name, digestKitPart(kit.ageKey, value)]);
  return { kit, digests: Object.fromEntries(digests) };
}

/** The digest is keyed with the age key, so that a reader of the state cannot test guesses of a password. */
export const digestKitPart = (ageKey: string, value: string): string =>
  createHmac('sha256', ageKey).update(value).digest('hex');

/**
 * Lists the parts of the kit that have changed since it was written. A new variable or file does not count, because the
 * controller's backups have it. If a store needs it, the settings have changed too.
 */
export const listChangedParts = (kit: KitRecord, now: KitRecord['digests']): readonly string[] =>
  Object.keys(now).filter((name) => Object.hasOwn(kit.digests, name) && kit.digests[name] !== now[name]);

// Runs `windlass bootstrap`, which has to work before there are any settings or a state directory.
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { RealClock } from '../../adapters/clock/real-clock.ts';
import { redactor } from '../../adapters/process/redact.ts';
import { findResticProblem } from '../../adapters/restic/find-restic.ts';
import { deriveAgeRecipient } from '../../adapters/vault/age.ts';
import { decryptKit } from '../../adapters/vault/kit-file.ts';
import type { Call } from '../../app/call.ts';
import type { BootstrapInput, BootstrapResult, KitCheck } from '../../app/self-backup/report.ts';
import { type Flags, textFlag } from '../../cli/command.ts';
import { INSTALL_RESTIC } from '../../core/archive/restic-help.ts';
import { parseKit, type RecoveryKit } from '../../core/self-backup/contents.ts';
import { type NewLayout, planLayout } from '../../core/self-backup/relocate.ts';
import type { Controller } from '../../core/spec/kinds/controller.ts';
import { UsageError } from '../../core/usage-error.ts';
import { describeResticNeed } from '../../operations/archive/restic-needs.ts';
import { assertControllerGone, type FoundBackup, findNewestBackup } from '../../operations/self-backup/find-backup.ts';
import { isRunningHere } from '../lease-owner.ts';
import { readConfigFile } from '../settings/config-file.ts';
import { loadSettings } from '../settings/load.ts';
import { withKitStores } from './open-kit-stores.ts';
import { openRestored } from './open-restored.ts';
import { getEnvironmentFile, isOlderThanKit, mergeSetups, placeBackup, withState } from './place-backup.ts';
import { assertNoOtherWriter, claimStateDir, createNotEmptyError } from './state-claim.ts';
import { getUnfinishedDir } from './unfinished.ts';

export { openRestoredHost } from './restored-host.ts';

interface OpenedKit {
  readonly kit: RecoveryKit;
  readonly layout: NewLayout;
  readonly ownConfig: Controller | null;
}

async function openKit(flags: Flags, input: BootstrapInput): Promise<OpenedKit> {
  const choose = (flag: string, variable = ''): string | undefined => {
    const path = textFlag(flags, flag) ?? (process.env[variable] || undefined);
    if (path === '' || path === 'none') throw new UsageError(`--${flag} needs a path`);
    return path && resolve(path);
  };
  const chosen = {
    settingsPath: choose('config'),
    stateDir: choose('state', 'WINDLASS_STATE'),
    overlay: choose('overlay', 'WINDLASS_OVERLAY'),
  };
  const kit = parseKit(await decryptKit(input.armored, input.path, input), input.path);
  redactor.add(kit.ageKey);
  const layout = planLayout(kit, chosen, process.cwd());
  const ownConfig = flags['keep-settings'] ? await readConfigFile(layout.settingsPath) : null;
  const stateDir = chosen.stateDir ?? resolve(layout.workDir, ownConfig?.state ?? layout.stateDir);
  return { kit, ownConfig, layout: { ...layout, stateDir } };
}

const listSearchWarnings = (found: FoundBackup, kit: RecoveryKit): readonly string[] => [
  ...found.problems,
  ...(isOlderThanKit(found, kit) ? ['the newest backup is older than the kit, so later ones are missing'] : []),
];

/** Reads the newest backup as a bootstrap would, and changes nothing on this host or in the stores. */
export async function checkKit(flags: Flags, input: BootstrapInput, { signal }: Call): Promise<KitCheck> {
  const opened = await openKit(flags, input);
  const scratchDir = mkdtempSync(join(tmpdir(), 'windlass-'));
  try {
    const problem = await findResticProblem(signal);
    const { found, need } = await withKitStores({ ...opened, scratchDir }, async (stores, archiveStores) => ({
      found: await findNewestBackup(stores, signal),
      need: problem && (await describeResticNeed(problem, archiveStores)),
    }));
    const { files, omitted } = await mergeSetups({ ...opened, found });
    const unsaved = omitted.map(({ path, problem }) => `${path} is not backed up: it ${problem}`);
    return {
      backup: { madeAtMs: found.entry.madeAtMs, store: found.store },
      files: [opened.layout.settingsPath, ...files.map(({ path }) => path).sort()],
      warnings: [...listSearchWarnings(found, opened.kit), ...unsaved, ...(need ? [`${need}; ${INSTALL_RESTIC}`] : [])],
    };
  } finally {
    rmSync(scratchDir, { recursive: true, force: true });
  }
}

/**
 * Restores the controller from its kit and its newest backup. It can be run again after a crash at any point, and after
 * it has finished.
 */
export async function restoreController(flags: Flags, input: BootstrapInput, call: Call): Promise<BootstrapResult> {
  const opened = await openKit(flags, input);
  const { stateDir, settingsPath } = opened.layout;
  const isRestored = (): boolean => {
    const exists = existsSync(join(stateDir, 'windlass.db'));
    assertNoOtherWriter(stateDir);
    if (!exists) return false;
    const isOwn = withState(stateDir, ({ state: { controller } }) => {
      const record = controller.selfBackup.get();
      return record?.id === opened.kit.controller && !record.replacedAtMs && controller.bootstrap.get() !== null;
    });
    if (!isOwn) throw createNotEmptyError(stateDir, ['the state of a controller']);
    return true;
  };
  if (!existsSync(getUnfinishedDir(stateDir)) && isRestored()) return takeOver(flags, opened, [], call);

  const claim = await claimStateDir(stateDir, [settingsPath, resolve(input.path)]);
  let isUsable = !claim.isResumed;
  try {
    const warnings: string[] = [];
    if (!isRestored()) {
      const clock = new RealClock();
      const found = await withKitStores({ ...opened, scratchDir: join(claim.scratchDir, 'kit') }, async (stores) => {
        const newest = await findNewestBackup(stores, call.signal);
        return flags['force'] ? newest : assertControllerGone(stores, newest, { ...call, clock, isRunningHere });
      });
      call.note(`restoring the controller from ${found.store}`);
      // The overlay may have been added since the kit was written.
      const layout = { ...opened.layout, overlay: opened.layout.overlay ?? found.backup.overlay };
      const keepsSettings = opened.ownConfig !== null;
      const placement = { ...opened, layout, found, keepsSettings, scratchDir: claim.scratchDir, nowMs: clock.nowMs() };
      const notes = await placeBackup(placement, () => {
        isUsable = false;
      });
      warnings.push(...listSearchWarnings(found, opened.kit), ...notes);
    }
    const result = await takeOver(flags, opened, warnings, call);
    isUsable = true;
    return result;
  } finally {
    claim.release(isUsable);
  }
}

async function takeOver(
  flags: Flags,
  { kit, layout }: OpenedKit,
  warnings: readonly string[],
  call: Call,
): Promise<BootstrapResult> {
  const { settingsPath, workDir, stateDir } = layout;
  const environmentFile = getEnvironmentFile(settingsPath);
  const { app, overrides, settingsFlags, close } = await openRestored(flags, layout, call);
  try {
    const report = await app.system.takeOver({ recipient: await deriveAgeRecipient(kit.ageKey) }, call);
    const needed = {
      ...(settingsPath !== join(workDir, 'windlass.yaml') && { config: settingsPath }),
      ...((await loadSettings(settingsFlags)).stateDir !== stateDir && { state: stateDir }),
      ...overrides,
    };
    return {
      ...report,
      warnings: [...warnings, ...report.warnings],
      settingsPath,
      workDir,
      stateDir,
      environmentFile: existsSync(environmentFile) ? environmentFile : null,
      flags: Object.entries(needed).flatMap(([name, value]) => [`--${name}`, value]),
    };
  } finally {
    await close();
  }
}

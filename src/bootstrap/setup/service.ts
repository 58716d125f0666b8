// Installs and starts the systemd service: the system's for root, and otherwise that of the user.
import { existsSync, readFileSync } from 'node:fs';
import { delimiter, isAbsolute, join } from 'node:path';
import type { FoundInstallation, ServicePlan } from '../../app/setup/setup-host.ts';
import { hasOwnLines, renderUnit, SYSTEMD_PATH } from '../../core/setup/unit.ts';
import { UsageError } from '../../core/usage-error.ts';
import { readPackagedUnit } from '../package-files.ts';
import { getUserConfigDir } from '../settings/locate.ts';
import { createSetupFault, getOwnCommand, isDebianPackage, runProgram } from './programs.ts';
import { replaceFile } from './write-files.ts';

const UNIT = 'windlass.service';
const PROGRAMS = isDebianPackage() ? ['docker', 'git'] : ['node', 'windlass', 'docker', 'git', 'restic'];

const isSystem = (): boolean => process.getuid?.() === 0;
const listScopeFlags = (): readonly string[] => (isSystem() ? [] : ['--user']);
const toSystemctl = (...args: string[]): readonly string[] => ['systemctl', ...listScopeFlags(), ...args];
const succeeds = async (...args: string[]): Promise<boolean> => (await runProgram(toSystemctl(...args))).exitCode === 0;

const findProgramFolder = (name: string): string | undefined =>
  (process.env['PATH'] ?? '').split(delimiter).find((folder) => isAbsolute(folder) && existsSync(join(folder, name)));

export async function planService({
  settingsPath,
  workDir,
}: Pick<FoundInstallation, 'settingsPath' | 'workDir'>): Promise<ServicePlan> {
  const { exitCode, stderr } = await runProgram(toSystemctl('show', '--property=Version'));
  if (exitCode !== 0)
    throw new UsageError(
      `cannot reach systemd: ${stderr.split('\n')[0]}\n  help     ${isSystem() ? '' : 'run this with sudo, or '}pass --no-service and start the controller yourself`,
    );
  // The package's command is named by its path, because one that npm has installed comes first in the search path.
  const isFoundByName = !isDebianPackage() && findProgramFolder('windlass') && findProgramFolder('node');
  const wanted = renderUnit(readPackagedUnit(), {
    settingsPath,
    workDir,
    isSystem: isSystem(),
    command: isFoundByName ? null : getOwnCommand(),
    extraPath: [...new Set(PROGRAMS.flatMap((name) => findProgramFolder(name) ?? []))].filter(
      (folder) => !SYSTEMD_PATH.includes(folder),
    ),
  });
  const path = join(isSystem() ? '/etc/systemd/system' : join(getUserConfigDir(), 'systemd/user'), UNIT);
  const installed = existsSync(path) ? readFileSync(path, 'utf8') : null;
  // The installed unit is kept if the user has added lines to it, or has masked it, which makes it read as empty.
  const isKept = installed !== null && (installed === '' || hasOwnLines(installed, wanted));
  return {
    path,
    unit: isKept || installed === wanted ? null : wanted,
    isKept,
    isEnabled: await succeeds('is-enabled', UNIT),
    isActive: await succeeds('is-active', UNIT),
  };
}

export async function installService({ path, unit }: ServicePlan, needsRestart: boolean): Promise<void> {
  if (unit !== null) replaceFile(path, unit, 0o644);
  const commands = [
    // Without this, the service of a user runs only while they are logged in.
    ...(isSystem() || (await isLingering()) ? [] : [['loginctl', 'enable-linger', String(process.getuid?.())]]),
    toSystemctl('daemon-reload'),
    toSystemctl('enable', UNIT),
    toSystemctl(needsRestart ? 'restart' : 'start', UNIT),
  ];
  for (const command of commands) {
    const { exitCode, stderr } = await runProgram(command);
    if (exitCode !== 0) throw createSetupFault(`\`${command.join(' ')}\` failed`, stderr);
  }
}

const isLingering = async (): Promise<boolean> =>
  (await runProgram(['loginctl', 'show-user', String(process.getuid?.())])).stdout.includes('Linger=yes');

export const readServiceLog = async (): Promise<string> =>
  (await runProgram(['journalctl', ...listScopeFlags(), '--unit', UNIT, '--lines=12', '--output=cat'])).stdout;

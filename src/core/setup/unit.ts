// Fits the packaged systemd unit to an installation.
import { dirname } from 'node:path';
import { UsageError } from '../usage-error.ts';

export interface UnitOptions {
  readonly settingsPath: string;
  readonly workDir: string;
  /** False for the service of a user. */
  readonly isSystem: boolean;
  /** The words that start Windlass, if it is not in the search path. */
  readonly command: readonly string[] | null;
  /** The folders of programs that systemd would not find. */
  readonly extraPath: readonly string[];
}

export const SYSTEMD_PATH = ['/usr/local/sbin', '/usr/local/bin', '/usr/sbin', '/usr/bin', '/sbin', '/bin'];

/**
 * Lines that an earlier release, or another install of Node.js, put into the unit. They do not count as the owner's
 * edits.
 */
const OUTDATED_LINE =
  /^(?:Description=.*|Restart=on-failure|RestartSec=5s|Environment=(?:PATH=\S+|UV_THREADPOOL_SIZE=16))$/;

/** Matches the ways in which `setup` starts Windlass. They differ with how it is installed, and are no edits either. */
const COMMAND = /^(Exec\w+=)(?:\/usr\/bin\/(?:env )?windlass|\/\S+\/node \/\S+) (?=run )/;

const listLines = (unit: string): readonly string[] => unit.split('\n').map((line) => line.replace(COMMAND, '$1'));

export function renderUnit(packaged: string, options: UnitOptions): string {
  const { settingsPath, workDir, isSystem, command, extraPath } = options;
  const unsafe = [settingsPath, workDir, ...(command ?? []), ...extraPath].find((path) => /[\s"'\\$%;]/.test(path));
  if (unsafe !== undefined)
    throw new UsageError(
      `the service cannot use ${unsafe}\n  help     choose a path without spaces, quotes, $, % or ;, or pass --no-service`,
    );
  const variables = [
    ...(extraPath.length > 0 ? [`PATH=${[...extraPath, ...SYSTEMD_PATH].join(':')}`] : []),
    // The installed `windlass` command sets this variable itself, but another way of starting Windlass does not.
    ...(command ? ['UV_THREADPOOL_SIZE=16'] : []),
  ].map((variable) => `Environment=${variable}\n`);
  const unit = packaged
    .replaceAll('/etc/windlass/windlass.yaml', settingsPath)
    .replaceAll('/usr/bin/env windlass', command?.join(' ') ?? '$&')
    .replace('EnvironmentFile=-/etc/windlass', `${variables.join('')}EnvironmentFile=-${dirname(settingsPath)}`)
    .replace('WorkingDirectory=/etc/windlass', `WorkingDirectory=${workDir}`);
  if (isSystem) return unit;
  return unit
    .replace(/^(?:#.*\n)?(?:User|StateDirectory\w*|RuntimeDirectory)=.*\n/gm, '')
    .replaceAll('network-online.target ', '')
    .replace('multi-user.target', 'default.target');
}

/** Whether replacing the installed unit would lose a line that its owner wrote. */
export const hasOwnLines = (installed: string, wanted: string): boolean =>
  listLines(installed).some(
    (line) => !line.startsWith('#') && !OUTDATED_LINE.test(line) && !listLines(wanted).includes(line),
  );

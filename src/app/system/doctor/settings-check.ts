// Checks that the controller has loaded the settings, and that the paths which they name exist and will last.
import { resolve } from 'node:path';
import { FAULTS } from '../../../core/fault.ts';
import { listNamedFiles, listNamedPaths } from '../../../core/self-backup/named-paths.ts';
import type { Controller } from '../../../core/spec/kinds/controller.ts';
import { parseDocument } from '../../../core/spec/yaml.ts';
import type { Dependencies } from '../../../operations/dependencies.ts';
import type { Installation } from '../../../ports/installation.ts';
import { findController } from '../controller-link.ts';
import { type CheckResult, SETTINGS_CHECK, toPass, toWarning } from './check-result.ts';

const warn = (says: string, help: string): CheckResult => toWarning(SETTINGS_CHECK, says, help);

export async function checkSettings(deps: Dependencies): Promise<readonly CheckResult[]> {
  const { installation } = deps;
  if (!installation) return [];
  const { workDir, stateDir } = installation.layout;
  const { text, config } = await installation.readSettings();
  const paths = listNamedPaths(config);
  const results = [
    checkLoaded(installation, findController({ deps })?.owner),
    ...checkIgnored(installation, text, config),
  ];
  for (const named of paths)
    for (const file of listNamedFiles([named], workDir))
      if (!(await installation.exists(file)))
        results.push(warn(`${named.keys.join('.')}: cannot find ${file}`, 'create the file, or correct the setting'));
  const stores = paths.filter(({ keys, kind }) => keys[0] === 'archives' && kind === 'place');
  for (const folder of [stateDir, ...stores.map(({ path }) => resolve(workDir, path))]) {
    const found = await installation.findVolatility(folder);
    if (found === null) continue;
    const [says, { help }] = [`${folder} ${found.problem}`, FAULTS.PATH_NOT_DURABLE];
    const isRefused = found.isRefused && folder !== stateDir;
    results.push(isRefused ? { check: SETTINGS_CHECK, ok: false, says, help } : warn(says, help));
  }
  return results;
}

/** The controller starts in spite of these settings, because a recovery kit may hold a file that has them. */
function checkIgnored({ layout }: Installation, text: string, config: Controller | null): readonly CheckResult[] {
  const file = layout.settingsPath ?? 'windlass.yaml';
  const fail = (path: readonly (string | number)[], problem: string, help: string): CheckResult => {
    const line = parseDocument(file, text).parsed?.place(path, 'key').line;
    return { check: SETTINGS_CHECK, ok: false, says: `${file}:${line}: ${problem}`, help };
  };
  const { sources = [], vault } = config ?? {};
  const results = sources
    .slice(1)
    .map((_, index) => fail(['sources', index + 1], 'only the first source is watched', 'delete this entry'));
  if (vault?.kind !== 'sops') return results;
  const help = `delete this line${Object.keys(vault).length === 1 ? ' and `vault:`' : ''}; ref+sops works without it`;
  return [...results, fail(['vault', 'kind'], '`kind: sops` has no effect, and the embedded vault is used', help)];
}

function checkLoaded(installation: Installation, owner: string | undefined): CheckResult {
  const describe = (path: string | null): string => path ?? 'no windlass.yaml';
  const { settingsPath } = installation.layout;
  const loaded = owner === undefined ? null : installation.compareWithController(owner);
  if (loaded === null || loaded.changed.length === 0) return toPass(SETTINGS_CHECK, describe(settingsPath));
  if (loaded.settingsPath !== settingsPath)
    return warn(
      `this command uses ${describe(settingsPath)}, but the controller has loaded ${describe(loaded.settingsPath)}`,
      'give both the same file with --config',
    );
  return warn(
    `the controller has not loaded the changes to ${loaded.changed.join(', ')} in ${settingsPath}`,
    'run `systemctl reload windlass`, or restart the controller',
  );
}

// Runs the CLI on a real installation without starting a process, which costs far more CPU than most commands do.

import { hasNodes, hasState, openApp } from '../../src/bootstrap/open-app.ts';
import { openCurrentClone } from '../../src/bootstrap/open-clone.ts';
import { type CliResult, windlass } from '../cli/fake-terminal.ts';

/** The working directory is that of the tests, so name the configuration with `--config`. */
export const runInProcess = (args: readonly string[]): Promise<CliResult> =>
  windlass(null, args, {
    installation: { open: (flags, needs) => openApp(flags, needs, false, () => {}), hasNodes },
  });

/** Finds the settings and the clone from `folder`, which is this process's working directory until the command ends. */
export async function runAsInShell(args: readonly string[], folder: string): Promise<CliResult> {
  const startFolder = process.cwd();
  process.chdir(folder);
  try {
    return await windlass(null, args, {
      clone: openCurrentClone,
      installation: { open: (flags, needs) => openApp(flags, needs, false, () => {}), hasNodes, hasState },
    });
  } finally {
    process.chdir(startFolder);
  }
}

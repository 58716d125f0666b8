// Runs the CLI on a real installation without starting a process, which costs far more CPU than most commands do.
import { hasNodes, openApp } from '../../src/bootstrap/open-app.ts';
import { type CliResult, windlass } from '../cli/fake-terminal.ts';

/** The working directory is that of the tests, so name the configuration with `--config`. */
export const runInProcess = (args: readonly string[]): Promise<CliResult> =>
  windlass(null, args, {
    installation: { open: (flags, needs) => openApp(flags, needs, false, () => {}), hasNodes },
  });

// Opens the clone that contains the current directory, for the commands that sign.
import { openClone } from '../adapters/git/clone/clone.ts';
import { describeRemote } from '../adapters/git/clone/remote.ts';
import { run } from '../adapters/process/run.ts';
import { Fault } from '../core/fault.ts';
import { UsageError } from '../core/usage-error.ts';
import type { Clone } from '../ports/clone.ts';

export const openCurrentClone = (): Promise<Clone> =>
  openClone({ folder: process.cwd(), run, env: process.env, findLogin });

const normalize = (url: string): string => describeRemote(url).replace(/(?:\.git)?\/?$/, '');

/** Returns the variables with which git sends the token of this host's controller, if `url` is its repository. */
async function findLogin(url: string): Promise<Record<string, string> | null> {
  const [{ loadSettings }, { createCredentialReader }, { buildHeaderVariables }] = await Promise.all([
    import('./settings/load.ts'),
    import('../adapters/git/fetch/credentials.ts'),
    import('../adapters/git/git-command.ts'),
  ]);
  try {
    const { source, access } = await loadSettings({});
    if (source === null || !/^https?:/.test(url) || normalize(source.url) !== normalize(url)) return null;
    const variables = buildHeaderVariables(url, await createCredentialReader(access ?? {}, process.env)());
    return Object.keys(variables).length === 0 ? null : variables;
  } catch (error) {
    // Git's own error says more than the reason why the controller's token cannot help.
    if (error instanceof Fault || error instanceof UsageError || (error instanceof Error && 'diagnostics' in error))
      return null;
    throw error;
  }
}

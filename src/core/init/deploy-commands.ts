// Finds `docker stack deploy` and `docker compose up` commands in a repository, which show how its files are deployed.
import { basename, dirname, resolvePath } from '../spec/repository-path.ts';
import type { ComposeFiles } from './compose-files.ts';
import { isExample } from './path-names.ts';

const SCRIPT = /^(?:Makefile|[Jj]ustfile|Taskfile\.ya?ml|\.gitlab-ci\.yml)$|\.(?:sh|bash|mk|service)$/;
const WORKFLOW = /^\.(?:github|gitea|forgejo)\/workflows\/[^/]+\.ya?ml$/;
const README = /^readme(?:\.md)?$/i;
const COMMANDS = {
  swarm: { pattern: /\bstack[ \t]+(?:deploy|up)[ \t]+([^\n;&|#`>]*)/g, fileFlags: ['-c', '--compose-file'] },
  compose: { pattern: /\bdocker[ -]compose((?:[ \t][^\n;&|#`>]{0,2000}?)?)[ \t]up\b/g, fileFlags: ['-f', '--file'] },
};

export interface DeployCommand {
  readonly runtime: keyof typeof COMMANDS;
  readonly source: string;
  /** False for a README, which may only describe an alternative. */
  readonly isScript: boolean;
  readonly files: readonly string[];
  /** The name of a Swarm stack, which its files do not hold. Null if it comes from a variable or is a placeholder. */
  readonly name: string | null;
}

/** Only commands whose files are all tracked. */
export function listDeployCommands(compose: ComposeFiles): readonly DeployCommand[] {
  return [...compose.paths].flatMap((source) => {
    const isScript = SCRIPT.test(basename(source)) || WORKFLOW.test(source);
    if ((!isScript && !README.test(basename(source))) || isExample(source)) return [];
    const text = compose
      .readText(source)
      .replace(/^[ \t]*#.*/gm, '')
      .replace(/\\\r?\n/g, ' ');
    const findFile = (path: string): string | never[] =>
      [dirname(source), ''].map((base) => resolvePath(base, path) ?? '').find((file) => compose.paths.has(file)) ?? [];
    return (['swarm', 'compose'] as const).flatMap((runtime) =>
      [...text.matchAll(COMMANDS[runtime].pattern)].flatMap(([, line = '']): DeployCommand[] => {
        const { paths, name } = parseArguments(line, COMMANDS[runtime].fileFlags);
        const isBare = runtime === 'compose' && paths.length === 0;
        const files = isBare ? compose.findDefaultFiles(dirname(source)) : paths.flatMap(findFile);
        if (files.length === 0 || files.length < paths.length) return [];
        return [{ runtime, source, isScript, files, name: runtime === 'swarm' ? name : null }];
      }),
    );
  });
}

function parseArguments(
  line: string,
  fileFlags: readonly string[],
): { readonly paths: readonly string[]; readonly name: string | null } {
  const words = line.replace(/["']/g, '').trim().split(/\s+/);
  const paths: string[] = [];
  let name: string | undefined;
  for (let word = words.shift(); word !== undefined; word = words.shift()) {
    const [flag = '', inline] = word.split('=');
    if (fileFlags.includes(flag)) paths.push(...(inline ?? words.shift() ?? '').split(','));
    else if (word === '--resolve-image') words.shift();
    else if (!word.startsWith('-')) name ??= word;
  }
  return { paths, name: name !== undefined && /^[a-z0-9][a-z0-9_-]*$/.test(name) ? name : null };
}

// Finds `docker stack deploy` commands in a repository. A stack's name is on that command line, not in its files.
import { basename, dirname, resolvePath } from '../spec/repository-path.ts';
import type { ComposeFiles } from './compose-files.ts';
import { isExample } from './find-projects.ts';

const SCRIPT = /^(?:Makefile|[Jj]ustfile|Taskfile\.ya?ml|\.gitlab-ci\.yml)$|\.(?:sh|bash|mk)$/;
const WORKFLOW = /^\.(?:github|gitea|forgejo)\/workflows\/[^/]+\.ya?ml$/;
const README = /^readme(?:\.md)?$/i;
const COMMAND = /\bstack[ \t]+(?:deploy|up)[ \t]+([^\n;&|#`>]*)/g;

export interface DeployCommand {
  readonly source: string;
  /** False for a README, which may only describe an alternative. */
  readonly isScript: boolean;
  readonly files: readonly string[];
  /** Null if it comes from a variable or is a placeholder. */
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
    return [...text.matchAll(COMMAND)].flatMap(([, line = '']): DeployCommand[] => {
      const { paths, name } = parseArguments(line);
      const files = paths.flatMap(
        (path) =>
          [dirname(source), ''].map((base) => resolvePath(base, path) ?? '').find((file) => compose.paths.has(file)) ??
          [],
      );
      return files.length > 0 && files.length === paths.length ? [{ source, isScript, files, name }] : [];
    });
  });
}

function parseArguments(line: string): { readonly paths: readonly string[]; readonly name: string | null } {
  const words = line.replace(/["']/g, '').trim().split(/\s+/);
  const paths: string[] = [];
  let name: string | undefined;
  for (let word = words.shift(); word !== undefined; word = words.shift()) {
    const [flag = '', inline] = word.split('=');
    if (flag === '-c' || flag === '--compose-file') paths.push(...(inline ?? words.shift() ?? '').split(','));
    else if (word === '--resolve-image') words.shift();
    else if (!word.startsWith('-')) name ??= word;
  }
  return { paths, name: name !== undefined && /^[a-z0-9][a-z0-9_-]*$/.test(name) ? name : null };
}

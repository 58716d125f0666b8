// Finds `docker stack deploy` and `docker compose up` commands in a repository, which show how its files are deployed.
import { isWithin } from '../paths.ts';
import { matchGlob } from '../spec/glob.ts';
import { basename, dirname, resolvePath } from '../spec/repository-path.ts';
import type { ComposeFiles } from './compose-files.ts';
import { isExample } from './path-names.ts';

const SCRIPT = /^(?:Makefile|[Jj]ustfile|Taskfile\.ya?ml|\.gitlab-ci\.yml)$|\.(?:sh|bash|zsh|ps1|mk|service)$/;
const WORKFLOW = /^\.(?:github|gitea|forgejo)\/workflows\/[^/]+\.ya?ml$/;
const README = /^readme(?:\.md)?$/i;
const ASSIGNMENT = /^[ \t]*(?:(?:export|local|readonly) )?(\w+) ?:?=(.*)$/gm;
/** Matches the variables and substitutions of shells, make, CI workflows, task runners and `find -exec`. */
const EXPANSION = /\$?\{\{[^{}\n]*\}\}|\${1,2}(?:\{[^{}\n]*\}|\([^()\n]*\)|\w+|[@*<])|\{\}/g;
const COMMANDS = {
  swarm: { pattern: /\bstack[ \t]+(?:deploy|up)[ \t]+([^\n;&|#`>]*)/g, fileFlags: ['-c', '--compose-file'] },
  compose: { pattern: /\bdocker[ -]compose((?:[ \t][^\n;&|#`>]{0,2000}?)?)[ \t]up\b/g, fileFlags: ['-f', '--file'] },
};

export interface DeployCommand {
  readonly runtime: keyof typeof COMMANDS;
  readonly source: string;
  /** False for a README, which may only describe an alternative. */
  readonly isScript: boolean;
  /** The Compose files that the command names. Empty if the script chooses them when it runs. */
  readonly files: readonly string[];
  /** If `files` is empty, the files that the script may choose. */
  readonly candidates?: readonly string[];
  /** The name of a Swarm stack, which its files do not hold. Null if it comes from a variable or is a placeholder. */
  readonly name: string | null;
}

/** Leaves out the commands that name an untracked file. */
export function listDeployCommands(compose: ComposeFiles): readonly DeployCommand[] {
  return [...compose.paths].flatMap((source) => {
    const isScript =
      SCRIPT.test(basename(source)) ||
      WORKFLOW.test(source) ||
      (!basename(source).includes('.') && compose.readText(source).startsWith('#!'));
    if ((!isScript && !README.test(basename(source))) || (isExample(source) && !WORKFLOW.test(source))) return [];
    const text = expandVariables(
      compose
        .readText(source)
        .replace(/^[ \t]*#.*/gm, '')
        .replace(/\\\r?\n/g, ' '),
    );
    const findFile = (path: string): string | never[] =>
      [dirname(source), ''].map((base) => resolvePath(base, path) ?? '').find((file) => compose.paths.has(file)) ?? [];
    return (['swarm', 'compose'] as const).flatMap((runtime) =>
      [...text.matchAll(COMMANDS[runtime].pattern)].flatMap(([, line = '']): DeployCommand[] => {
        const { paths, name } = parseArguments(line, COMMANDS[runtime].fileFlags);
        const isBare = runtime === 'compose' && paths.length === 0;
        const files = isBare ? compose.findDefaultFiles(dirname(source)) : paths.flatMap(findFile);
        if (files.length === 0 || files.length < paths.length) {
          const candidates =
            runtime === 'swarm' && isScript && paths[0] ? listCandidates(compose, source, paths[0]) : [];
          return candidates.length > 0 ? [{ runtime, source, isScript, files: [], candidates, name: null }] : [];
        }
        return [{ runtime, source, isScript, files, name: runtime === 'swarm' ? name : null }];
      }),
    );
  });
}

/** Fills in the variables that the script sets once to a plain word, and turns all other expansions into `*`. */
function expandVariables(script: string): string {
  const values = new Map<string, string>();
  for (const [, name = '', value = ''] of script.matchAll(ASSIGNMENT))
    values.set(name, values.has(name) ? '*' : (/^["']?([\w./-]+)["']?$/.exec(value.trim())?.[1] ?? '*'));
  return script.replace(
    EXPANSION,
    (text) => values.get(text.replace(/[${}()]/g, '')) ?? (text.includes('docker ') ? text : '*'),
  );
}

/** The Compose files that end like `path`, because a loop may change the folder. Those below the script are preferred. */
function listCandidates(compose: ComposeFiles, source: string, path: string): readonly string[] {
  const ending = /^(?:-$|<|\/dev\/stdin)/.test(path) ? '*' : path.replace(/^(?:.*\.\/|\*\/)+/, '');
  // A variable can stand for several folders, so each path is matched as a single name.
  const flatten = (text: string): string => text.replaceAll('/', '\0');
  const matches = [...compose.paths].filter(
    (file) => matchGlob(flatten(`*/${ending}`), flatten(`/${file}`)) && compose.isComposeFile(file),
  );
  const below = matches.filter((file) => isWithin(file, dirname(source)));
  return below.length > 0 && !path.includes('../') ? below : matches;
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

// Proves that `docker compose config` will read only the scratch folder of a pull request's preview. Compose opens
// files and URLs by itself, so Windlass cannot intercept its reads. This check accepts only what it fully understands,
// and does not rely on the resolver's own search for the project's files.

import { posix } from 'node:path';
import { asFields, asList } from '../json.ts';
import { evaluateEnvFile, withoutUnset } from '../render/interpolation.ts';
import { isRemote } from '../spec/load/compose/scan.ts';
import { notPreviewed } from './not-previewed.ts';
import type { ScratchTree } from './scratch-tree.ts';
import { parseStrictYaml } from './strict-yaml.ts';

const MAX_COMPOSE_FILES = 200;
const MAX_BASES = 64;
/** Together these bound the memory that Compose needs for interpolation. */
const MAX_VARIABLE_LENGTH = 16 * 1024;
const MAX_VARIABLE_USES = 5_000;

/** A relative path without variables, in which `..` comes only first: after a link, its meaning would be ambiguous. */
const LITERAL_PATH = /^(?:\.\.?\/)*(?:\.\.$|(?!\/)(?!(?:.*\/)?\.\.(?:\/|$))[\p{L}\p{N}_./@+ -]*$)/u;
/** The variables that Compose inherits from the controller. */
const INHERITED_VARIABLE =
  /\$\{?(?:HOME|PATH|LANG|SSH_AUTH_SOCK|DOCKER_(?:HOST|CONFIG|CONTEXT|CERT_PATH|TLS\w*|CLI_\w+|API_VERSION))\b/;
/** `vars` become Compose's environment, in which these would make it send traces or change its runtime. */
const PROCESS_SETTING = /^(?:OTEL_|GRPC_|GCONV_|GLIBC_|GO(?:DEBUG|GC|MAXPROCS|MEMLIMIT|TRACEBACK)$)/;
const INCLUDE_KEYS = ['path', 'env_file', 'project_directory'];

export interface ComposeInvocation {
  readonly directory: string;
  readonly files: readonly string[];
  readonly text?: string;
  readonly overrides?: readonly string[];
  readonly envFiles?: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
}

type Fields = Readonly<Record<string, unknown>>;

const expandShort = (value: unknown): Fields => (typeof value === 'object' ? asFields(value) : { path: value });
const decode = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);

/**
 * Whether the text is the document with which Windlass asks Compose only to parse a file's YAML. It nests the whole
 * file below `x-values`, where Compose follows no path.
 */
function isSyntaxQuery(text: string): boolean {
  const [first, second, ...rest] = text.split(/[\r\n\u0085\u2028\u2029]/);
  return first === 'services: {}' && second === 'x-values:' && rest.every((line) => /^(?: |-\s|-$)/.test(line));
}

/** Throws NOT_PREVIEWED unless everything that Compose will read is in `tree`. */
export function assertComposeConfined(invocation: ComposeInvocation, tree: ScratchTree): void {
  new Confinement(tree, invocation.environment).check(invocation);
}

class Confinement {
  readonly #tree: ScratchTree;
  /** The longest value that each variable has in any file. */
  readonly #variables: Map<string, string>;
  readonly #checkedEnvFiles = new Set<Uint8Array>();
  #composeFiles = 0;
  #variableUses = 0;

  constructor(tree: ScratchTree, environment: ComposeInvocation['environment']) {
    this.#tree = tree;
    this.#variables = new Map();
    for (const [name, value] of Object.entries(environment)) {
      if (PROCESS_SETTING.test(name)) throw notPreviewed(`the variable ${name} would configure Compose itself`);
      this.#addVariable(name, value);
    }
  }

  check({ directory, files, text, overrides = [], envFiles = [] }: ComposeInvocation): void {
    for (const path of [...envFiles, posix.join(directory, '.env')]) this.#checkEnvFile(path);
    for (const path of files) this.#checkComposeFile(path, [directory], []);
    if (text !== undefined && isSyntaxQuery(text)) this.#checkVariables(text);
    else if (text !== undefined) this.#checkDocuments(text, [directory], []);
    for (const override of overrides) this.#checkDocuments(override, [directory], []);
  }

  #checkComposeFile(path: string, bases: readonly string[], ancestors: readonly string[]): void {
    const bytes = this.#tree.read(path);
    if (bytes === null) return;
    const allBases = [...new Set([...bases, posix.dirname(path)])];
    // A file may be reached again from another folder, and its paths then lead elsewhere.
    const visit = JSON.stringify([path, allBases.toSorted()]);
    if (ancestors.includes(visit)) return;
    if (++this.#composeFiles > MAX_COMPOSE_FILES || allBases.length > MAX_BASES)
      throw notPreviewed('it includes or extends too many files');
    this.#checkDocuments(decode(bytes), allBases, [...ancestors, visit]);
  }

  /** Compose versions disagree on the folder that a nested path starts from, so every folder in `bases` is tried. */
  #checkDocuments(text: string, bases: readonly string[], ancestors: readonly string[]): void {
    for (const document of parseStrictYaml(text)) {
      this.#checkVariables(JSON.stringify(document));
      const { include, services } = asFields(document);
      for (const item of asList(include)) this.#checkInclude(expandShort(item), bases, ancestors);
      for (const service of Object.values(asFields(services)).map(asFields)) {
        for (const path of locate('extends', asFields(service.extends).file, bases))
          this.#checkComposeFile(path, bases, ancestors);
        for (const key of ['env_file', 'label_file'])
          for (const item of asList(service[key]))
            for (const path of locate(key, expandShort(item).path, bases)) this.#checkEnvFile(path);
      }
    }
  }

  #checkInclude(include: Fields, bases: readonly string[], ancestors: readonly string[]): void {
    // Compose ignores the case of these keys.
    if (Object.keys(include).some((key) => !INCLUDE_KEYS.includes(key)))
      throw notPreviewed('an `include` has an unknown key');
    const paths = asList(include.path).flatMap((path) => locate('include', path, bases));
    const folders = [
      ...locate('include', include.project_directory, bases),
      ...paths.filter((path) => this.#tree.read(path) !== null).map((path) => posix.dirname(path)),
    ];
    const inner = [...new Set([...bases, ...folders])];
    for (const path of asList(include.env_file).flatMap((file) => locate('env_file', file, inner)))
      this.#checkEnvFile(path);
    for (const folder of folders) this.#checkEnvFile(posix.join(folder, '.env'));
    for (const path of paths) this.#checkComposeFile(path, inner, ancestors);
  }

  #checkEnvFile(path: string): void {
    const bytes = this.#tree.read(path);
    if (bytes === null || this.#checkedEnvFiles.has(bytes)) return;
    this.#checkedEnvFiles.add(bytes);
    const text = decode(bytes);
    // Compose expands an octal escape before it looks for variables.
    if (/\\0\d/.test(text)) throw notPreviewed('an env file uses an escape that a preview cannot check');
    // A backslash changes which dollar signs pair up, so none counts as escaped.
    this.#checkVariables(text.replaceAll('$', () => ' $'));
    // Which of two definitions wins depends on the kind of file, so both orders are measured.
    const own = evaluateEnvFile(text, () => undefined);
    const inherited = evaluateEnvFile(text, (name) => this.#variables.get(name));
    for (const [name, value] of [...own, ...inherited]) this.#addVariable(name, value);
  }

  #addVariable(name: string, traced: string): void {
    if (traced.length > MAX_VARIABLE_LENGTH) throw notPreviewed('a variable is longer than 16 KiB');
    const value = withoutUnset(traced);
    if (value.length > (this.#variables.get(name)?.length ?? 0)) this.#variables.set(name, value);
  }

  #checkVariables(text: string): void {
    const unescaped = text.replaceAll('$$', ' ');
    if (INHERITED_VARIABLE.test(unescaped)) throw notPreviewed("it uses a variable of the controller's environment");
    this.#variableUses += unescaped.split('$').length - 1;
    if (this.#variableUses > MAX_VARIABLE_USES) throw notPreviewed('it uses too many variables');
  }
}

/** Lists the absolute paths that a reference may mean. */
function locate(key: string, written: unknown, bases: readonly string[]): readonly string[] {
  if (written === undefined || written === null || written === '') return [];
  if (typeof written === 'string' && isRemote(written)) throw notPreviewed(`\`${key}\` names a remote file`);
  if (typeof written !== 'string' || !LITERAL_PATH.test(written))
    throw notPreviewed(`\`${key}\` is not a plain relative path without variables`);
  return bases.map((base) => posix.join(base, written));
}

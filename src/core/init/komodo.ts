// Converts the stacks of Komodo's resource files into projects, and reports everything that has no equivalent.
import { posix } from 'node:path';
import { asMap, isMap, type UnknownMap } from '../json.ts';
import { evaluateEnvFile, findUnset } from '../render/interpolation.ts';
import { normaliseName } from '../spec/load/file-names.ts';
import { dirname, join, resolvePath } from '../spec/repository-path.ts';
import { getUrlTail } from './checkout.ts';
import type { ComposeFiles } from './compose-files.ts';
import { listTrackedEndings } from './engine-settings.ts';
import { type Resource, readEnvironment, readKomodoResources, readList } from './komodo-files.ts';
import { chooseBranch, type ImportedProjects, type Project, toNodeName } from './project.ts';
import { isEncrypted, isSecretVariable } from './variables.ts';

const TEXT_FIELDS =
  `server server_id swarm swarm_id project_name repo linked_repo branch commit run_directory env_file_path
  file_contents`.split(/\s+/);
const LIST_FIELDS = ['file_paths', 'additional_env_files', 'environment'];
/** These concern Komodo's own clone, login and display, or ask for what Windlass does anyway. */
const IGNORED_FIELD =
  /^(?:git_|webhook_|auto_update_)|^(?:links|files_on_host|clone_path|reclone|send_alerts|poll_for_updates|auto_pull|run_build|config_files|skip_secret_interp|compose_cmd_wrapper_include|registry_account)$/;
const FIELD_HELP = new Map([
  ['auto_update', 'use `imageUpdates` in stack.yaml, or under `defaults` in fleet.yaml'],
  ['pre_deploy', 'use `hooks` in stack.yaml; put files that the command generates into the overlay'],
  ['post_deploy', 'use `hooks` in stack.yaml'],
  ['compose_cmd_wrapper', 'put the values in a .env file in the overlay, in a SOPS file or in the vault'],
  ['ignore_services', 'mark a service that finishes with `x-windlass: { oneShot: true }`'],
  ['registry_provider', 'run `docker login` as the user that Windlass runs as'],
  ['build_extra_args', 'move build options into the Compose file'],
]);
/** Compose's flags `-p` and `-f` overrule these variables, so they are not imported. */
const OVERRULED_VARIABLES = ['COMPOSE_PROJECT_NAME', 'COMPOSE_FILE'];
const KOMODO_VARIABLE = /\[\[([^[\]]+)\]\]/g;
/** Stands for a value that git does not have. It counts as unset, but is not empty, so no default replaces it. */
const UNKNOWN = '\ufdd0UNKNOWN\ufdd1?';

interface Entry {
  readonly resource: Resource;
  readonly name: string;
  /**
   * The stack's settings in Komodo. If it has a `linked_repo`, they include that repository's name, branch and commit.
   */
  readonly config: UnknownMap;
  /** Null if the folder is not in this repository. */
  readonly runDirectory: string | null;
  /** The stack's Compose files. Empty unless git tracks all of them. */
  readonly files: readonly string[];
}

const readText = (value: unknown): string => (typeof value === 'string' ? value.trim() : '');

function isSet(value: unknown): boolean {
  if (isMap(value)) return isSet(value.command);
  return Array.isArray(value) ? value.length > 0 : value !== false && readList(value).length > 0;
}

/**
 * Komodo's servers become nodes. If there is only one server, it counts as this host, unless `nodes` (those of
 * windlass.yaml) has its name. `nodes` is null if every project is for this host.
 */
export function importKomodo(compose: ComposeFiles, nodes: readonly string[] | null): ImportedProjects {
  return new KomodoImporter(compose).run(nodes);
}

class KomodoImporter {
  readonly #compose: ComposeFiles;
  readonly #resources: readonly Resource[];
  readonly #result: ImportedProjects;

  constructor(compose: ComposeFiles) {
    const { resources, errors } = readKomodoResources(compose);
    this.#compose = compose;
    this.#resources = resources;
    this.#result = { projects: [], unsupported: [], errors: [...errors] };
  }

  run(nodes: readonly string[] | null): ImportedProjects {
    const all = this.#resources
      .filter(
        (resource) => resource.kind === 'stack' && resource.fields.template !== true && this.#checkTypes(resource),
      )
      .map((resource) => this.#readEntry(resource));
    const repository = this.#chooseRepository(all);
    const entries = all.filter((entry) => this.#isInRepository(entry, repository));
    const branch = chooseBranch(entries.flatMap(({ config }) => readText(config.branch) || []));
    const getServer = ({ config }: Entry): string =>
      toNodeName([config.swarm, config.swarm_id, config.server, config.server_id].map(readText).find(Boolean) ?? '');
    const servers = new Set(entries.map(getServer).filter(Boolean));
    for (const entry of entries) {
      const node = getServer(entry);
      const isNode = node !== '' && nodes !== null && (servers.size > 1 || nodes.includes(node));
      this.#result.projects.push({ ...this.#toProject(entry, branch), ...(isNode ? { node } : {}) });
    }
    return this.#result;
  }

  #report({ resource }: Entry, field: string, help: string): false {
    this.#result.unsupported.push({ tool: 'Komodo', place: resource.place(field), field, help });
    return false;
  }

  #find(kind: Resource['kind'], name: string): UnknownMap | undefined {
    return this.#resources.find((resource) => resource.kind === kind && resource.fields.name === name)?.fields;
  }

  #checkTypes({ fields, place }: Resource): boolean {
    const { errors } = this.#result;
    const count = errors.length;
    const refuse = (key: string, summary: string): void => {
      errors.push({ severity: 'error', code: 'SPEC_INVALID', summary, place: place(key) });
    };
    if (readText(fields.name) === '') refuse('name', 'a Komodo stack needs a `name`');
    for (const [field, value] of Object.entries(asMap(fields.config))) {
      if (typeof value === 'string') continue;
      if (TEXT_FIELDS.includes(field)) refuse(field, `\`${field}\` must be a string`);
      else if (LIST_FIELDS.includes(field) && !Array.isArray(value))
        refuse(field, `\`${field}\` must be a string or a list`);
    }
    if (errors.length === count && readEnvironment(asMap(fields.config).environment).includes(null))
      refuse('environment', 'each line of `environment` must be NAME=value or a comment');
    return errors.length === count;
  }

  #readEntry(resource: Resource): Entry {
    const name = readText(resource.fields.name);
    const own = asMap(resource.fields.config);
    const { repo, branch, commit } = asMap(this.#find('repo', readText(own.linked_repo))?.config);
    const config = own.linked_repo ? { ...own, repo, branch, commit } : own;
    const listed = readList(config.file_paths);
    const paths = listed.length > 0 ? listed : ['compose.yaml'];
    const runDirectory = this.#findRunDirectory(name, config, paths[0] ?? '');
    const files = paths.map((path) => (runDirectory === null ? '' : (resolvePath(runDirectory, path) ?? '')));
    return {
      resource,
      name,
      config,
      runDirectory,
      files: files.every((file) => this.#compose.paths.has(file)) ? files : [],
    };
  }

  /** With `files_on_host`, the folder is a path on the server, which usually is in a clone or a copy of the repository. */
  #findRunDirectory(name: string, config: UnknownMap, main: string): string | null {
    const directory = readText(config.run_directory);
    if (config.files_on_host !== true && !directory.startsWith('/')) return resolvePath('', directory);
    const folder = posix.resolve(`/${name}`, directory);
    const path = posix.join(folder, main);
    const [ending] = listTrackedEndings(this.#compose, path).filter((file) => file.length > main.length);
    const copies = [...this.#compose.paths].filter((file) =>
      file.endsWith(`/${posix.join(posix.basename(folder), main)}`),
    );
    const file = ending ?? (copies.length === 1 ? copies[0] : undefined);
    if (file !== undefined) return resolvePath('', file.slice(0, -posix.normalize(main).length));
    return posix.basename(folder) === this.#compose.checkout.folderName ? '' : null;
  }

  /**
   * Returns the name by which Komodo's files refer to this repository. It differs from `origin` in a fork or a mirror.
   */
  #chooseRepository(entries: readonly Entry[]): string {
    const origin = this.#compose.checkout.originUrl ?? '';
    const named = entries.filter(({ config, files }) => config.repo && files.length > 0);
    const listNames = (list: readonly Entry[]): string[] =>
      list.map(({ config }) => getUrlTail(readText(config.repo), 2));
    if (listNames(named).includes(getUrlTail(origin, 2))) return getUrlTail(origin, 2);
    // Most repositories have a Compose file in their root. Finding a stack's file there is therefore no evidence that
    // its `repo` means this repository, if `origin` has another name.
    const isPlausible = ({ config, files }: Entry): boolean =>
      !origin.includes(':') ||
      files[0]?.includes('/') ||
      getUrlTail(readText(config.repo), 1) === getUrlTail(origin, 1);
    const names = listNames(named.filter(isPlausible));
    const count = (name: string): number => names.filter((other) => other === name).length;
    return names.toSorted((a, b) => count(b) - count(a))[0] ?? getUrlTail(origin, 2);
  }

  #isInRepository(entry: Entry, repository: string): boolean {
    const { name, config, files } = entry;
    if (readText(config.file_contents) !== '' && config.files_on_host !== true)
      return this.#report(entry, 'file_contents', `save the text of ${name} as a Compose file; it was not imported`);
    if (files.length > 0 && (!config.repo || getUrlTail(readText(config.repo), 2) === repository)) return true;
    return files.length > 0
      ? this.#report(entry, 'repo', `${name} is in another repository and was not imported`)
      : this.#report(entry, 'file_paths', `git does not track the files of ${name} here, so it was not imported`);
  }

  #toProject(entry: Entry, followedBranch: string): Project {
    const { resource, name, config, files } = entry;
    for (const [field, value] of Object.entries(config))
      if (![...TEXT_FIELDS, ...LIST_FIELDS].includes(field) && !IGNORED_FIELD.test(field) && isSet(value))
        this.#report(entry, field, FIELD_HELP.get(field) ?? 'Windlass has no such setting');
    const branch = readText(config.branch) || followedBranch;
    const suspended = readText(config.commit)
      ? 'Komodo deploys it from a fixed commit'
      : branch !== followedBranch && `Komodo deploys it from the branch ${branch}`;
    const folder = dirname(files[0] ?? '');
    const envFiles = this.#listEnvFiles(entry);
    const vars = this.#convertEnvironment(entry, envFiles);
    const after = readList(resource.fields.after);
    return {
      name: normaliseName(readText(config.project_name) || name),
      folder,
      files,
      origin: 'komodo',
      resource: name,
      ...(after.length > 0 ? { after } : {}),
      ...(config.swarm || config.swarm_id ? { swarmSign: 'Komodo deploys it to a Swarm' } : {}),
      // Compose reads `.env` anyway, and would require the file if it were listed.
      ...(envFiles.some((path) => path !== join(folder, '.env')) ? { envFiles } : {}),
      ...(Object.keys(vars).length > 0 ? { vars } : {}),
      ...(suspended ? { suspended } : {}),
    };
  }

  /** Komodo's own env file comes last. It counts only if it exists, because Komodo generates it. */
  #listEnvFiles(entry: Entry): readonly string[] {
    const { config, runDirectory } = entry;
    const resolve = (path: string): string | null =>
      path.startsWith('/') ? path : resolvePath(runDirectory ?? '', path);
    const own = resolve(readText(config.env_file_path) || '.env');
    const listed = readList(config.additional_env_files).flatMap(
      (path) =>
        resolve(path) ?? (this.#report(entry, 'additional_env_files', `${path} is outside the repository`) || []),
    );
    return [...listed.filter((path) => path !== own), ...(own && this.#compose.checkout.exists(own) ? [own] : [])];
  }

  /**
   * Converts a stack's `environment` to `vars`. Those go into a committed file, so only values that are committed
   * already are used, and no secrets.
   */
  #convertEnvironment(entry: Entry, envFiles: readonly string[]): Readonly<Record<string, string>> {
    const lookUp = (_: string, name: string): string => {
      const { value, is_secret: isSecret } = this.#find('variable', name) ?? {};
      return typeof value !== 'string' || isSecret === true || isSecretVariable(name, value) ? UNKNOWN : value;
    };
    const committed = this.#compose.readVariables(envFiles.filter((path) => this.#compose.paths.has(path)));
    const values = new Map<string, string>();
    const resolveName = (name: string): string | undefined => {
      const value = values.get(name) ?? committed.get(name);
      if (value !== undefined) return isSecretVariable(name, value) ? UNKNOWN : value;
      // An env file that git lacks may overrule a default.
      return envFiles.every((path) => this.#compose.paths.has(path)) ? undefined : UNKNOWN;
    };
    for (const [name, text] of readEnvironment(entry.config.environment).filter((pair) => pair !== null)) {
      const line = `VALUE=${entry.config.skip_secret_interp === true ? text : text.replace(KOMODO_VARIABLE, lookUp)}`;
      if (!OVERRULED_VARIABLES.includes(name)) values.set(name, evaluateEnvFile(line, resolveName).get('VALUE') ?? '');
    }
    const isUsable = ([name, value]: readonly [string, string]): boolean =>
      /^[A-Za-z_]\w{0,62}$/.test(name) && findUnset(value).length === 0 && !isEncrypted(value);
    const omitted = [...values].filter((pair) => !isUsable(pair)).map(([name]) => name);
    if (omitted.length > 0)
      this.#report(entry, 'environment', `git lacks these values of ${entry.name}: ${omitted.join(', ')}`);
    return Object.fromEntries([...values].filter(isUsable));
  }
}

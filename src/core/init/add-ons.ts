// Recognises the files that look complete but only work, or are only used, as a part of another project.
import { asMap } from '../json.ts';
import { isWithin } from '../paths.ts';
import { findUnset, interpolate, splitEnvList } from '../render/interpolation.ts';
import { matchGlob } from '../spec/glob.ts';
import { basename, dirname, resolvePath } from '../spec/repository-path.ts';
import { type ComposeFiles, DEFAULT_FILES, type YamlMap } from './compose-files.ts';
import type { DeployCommand } from './deploy-commands.ts';
import { isExample, isRetired, OVERRIDE_FOLDER } from './path-names.ts';
import type { Project, SkippedFile } from './project.ts';

const SECTIONS = ['services', 'networks', 'volumes', 'secrets', 'configs'] as const;
const ENV_TEMPLATE = /^\.?env[._-](?:example|sample|template|dist)$|^(?:example|sample|template)\.env$/;
const DISABLED_INCLUDE = /^[ \t]*#[ \t#]*-[ \t]+(?:path:[ \t]*)?["']?([^\s"']+\.ya?ml)/gm;

const asList = (value: unknown): readonly unknown[] => (Array.isArray(value) ? value : []);
const listKeys = (value: unknown): readonly unknown[] => (Array.isArray(value) ? value : Object.keys(asMap(value)));

/** The things of its project that a service uses, each as `SECTION.NAME`. */
function listNeeds(service: YamlMap): readonly string[] {
  const getSource = (item: unknown): unknown => (typeof item === 'string' ? item : asMap(item).source);
  const getVolume = (item: unknown): unknown =>
    typeof item === 'string' ? /^([\w][\w.-]*):/.exec(item)?.[1] : asMap(item).type === 'volume' && asMap(item).source;
  const needs = {
    services: [
      ...listKeys(service.depends_on).filter(
        (name) => asMap(asMap(service.depends_on)[String(name)]).required !== false,
      ),
      ...[service.network_mode, service.pid, service.ipc].map((mode) => /^service:(.+)/.exec(String(mode))?.[1]),
      ...[...asList(service.links), ...asList(service.volumes_from)].map((item) => String(item).split(':')[0]),
    ],
    networks: listKeys(service.networks).filter((name) => name !== 'default'),
    volumes: asList(service.volumes).map(getVolume),
    secrets: asList(service.secrets).map(getSource),
    configs: asList(service.configs).map(getSource),
  };
  return SECTIONS.flatMap((section) =>
    needs[section].flatMap((name) => (typeof name === 'string' ? `${section}.${name}` : [])),
  );
}

export class AddOns {
  readonly #compose: ComposeFiles;
  /** `SECTION.NAME` → the files that define it. */
  readonly #definitions = new Map<string, string[]>();
  /** The files that another file names as its parts. */
  readonly #listed = new Map<string, SkippedFile>();

  /** `paths` are all Compose files of the repository. */
  constructor(compose: ComposeFiles, paths: readonly string[], commands: readonly DeployCommand[]) {
    this.#compose = compose;
    for (const file of paths)
      for (const name of this.#listDefinitions(file)) this.#definitions.getOrInsert(name, []).push(file);
    const lists = [...commands.map(({ files }) => files), ...this.#readEnvTemplates()];
    for (const [related = '', ...others] of lists)
      for (const file of others)
        if (!lists.some(([first]) => first === file)) this.#listed.set(file, { file, reason: 'add-on', related });
    for (const file of paths) if (!isExample(file) && !isRetired(file)) this.#readIncludes(file, paths);
  }

  /** Returns why the project's file is only a part of another project, or null if the project stands alone. */
  classify(project: Project): SkippedFile | null {
    const [file = ''] = project.files;
    const listed = this.#listed.get(file);
    if (listed) return listed;
    if (project.origin === 'file' && OVERRIDE_FOLDER.test(basename(dirname(file)))) return { file, reason: 'fragment' };
    const related = this.#findProvider(project) ?? this.#findPathBase(file);
    return related === undefined ? null : { file, reason: 'add-on', related };
  }

  #listDefinitions(file: string): readonly string[] {
    return this.#compose
      .parse(file)
      .documents.flatMap((document) =>
        SECTIONS.flatMap((section) => Object.keys(asMap(document[section])).map((name) => `${section}.${name}`)),
      );
  }

  /** The `COMPOSE_FILE` of each `.env.example`. */
  #readEnvTemplates(): readonly (readonly string[])[] {
    return [...this.#compose.paths]
      .filter((path) => ENV_TEMPLATE.test(basename(path)))
      .map((path) => {
        const variables = this.#compose.readVariables([path]);
        const listed = splitEnvList(variables.get('COMPOSE_FILE'), variables.get('COMPOSE_PATH_SEPARATOR') || ':');
        return listed.flatMap((file) => resolvePath(dirname(path), file) ?? []);
      });
  }

  /** Finds the includes that are commented out, and those that a variable such as the host's name selects. */
  #readIncludes(related: string, paths: readonly string[]): void {
    const includes = this.#compose.parse(related).references.filter(({ kind }) => kind === 'include');
    if (includes.length === 0) return;
    const add = (text: string, reason: SkippedFile['reason']): void => {
      const glob = resolvePath(
        dirname(related),
        interpolate(text, () => '*'),
      );
      // A pattern without a fixed name could stand for any project.
      if (glob === null || (glob.includes('*') && /(?:^|\/)\*\/(?:docker-)?compose\.ya?ml$|\*\.ya?ml$/.test(glob)))
        return;
      for (const file of paths)
        if (file !== related && matchGlob(glob, file)) this.#listed.set(file, { file, reason, related });
    };
    for (const [, text = ''] of this.#compose.readText(related).matchAll(DISABLED_INCLUDE)) add(text, 'retired');
    for (const { text } of includes)
      if (findUnset(interpolate(text, () => undefined)).length > 0) add(text, 'included');
  }

  /** Finds a file that defines something without which Compose refuses the project. */
  #findProvider(project: Project): string | undefined {
    const compose = this.#compose;
    const parts = compose.listParts(project).map(({ path }) => ({ path, ...compose.parse(path) }));
    const isUnknown = ({ documents, references }: (typeof parts)[number]): boolean =>
      documents.length === 0 || references.some(({ kind, text }) => kind === 'include' && /[$:]/.test(text));
    if (parts.some(isUnknown)) return undefined;
    const defined = new Set(parts.flatMap(({ path }) => this.#listDefinitions(path)));
    const services = [...compose.listServices(project).values()];
    // Compose checks a service with a profile only once that is enabled.
    const enabled = services.filter(({ profiles }) => asList(profiles).length === 0);
    const providers = (enabled.length > 0 ? enabled : services)
      .flatMap(listNeeds)
      .flatMap((name) => (defined.has(name) ? [] : (this.#definitions.get(name) ?? [])));
    const isAbove = (file: string): boolean => isWithin(project.folder, dirname(file));
    const isDefault = (file: string): boolean => DEFAULT_FILES.includes(basename(file));
    // A file with a default name, such as compose.yaml, stays a project despite the missing definition, so that
    // `validate` reports the mistake. The exception is a file that lies inside the project that has the definition.
    return (
      providers.find((file) => isAbove(file) && isDefault(file)) ??
      providers.find((file) => isAbove(file) || project.origin === 'file')
    );
  }

  /**
   * Finds a project in a parent folder of `file`, such that the file's relative paths lead to tracked files from that
   * folder but not from its own. The file is then meant as a part of that project.
   */
  #findPathBase(file: string): string | undefined {
    const compose = this.#compose;
    const folder = dirname(file);
    const isTracked = (path: string | null): boolean =>
      path !== null && [...compose.paths].some((tracked) => isWithin(tracked, path));
    for (let base = folder; base !== '';) {
      base = dirname(base);
      const [main] = compose.findDefaultFiles(base);
      const startsAtBase = ({ text }: { readonly text: string }): boolean => {
        const path = resolvePath(base, text);
        return path !== null && isWithin(path, folder) && isTracked(path) && !isTracked(resolvePath(folder, text));
      };
      if (main !== undefined && compose.parse(file).references.some(startsAtBase)) return main;
    }
    return undefined;
  }
}

// Reads the Compose files of a checkout far enough to tell projects from fragments. Compose itself interprets them later.

import { asMap } from '../json.ts';
import { isWithin } from '../paths.ts';
import { evaluateEnvFile, splitEnvList } from '../render/interpolation.ts';
import { isRemote, type Reference, scanCompose } from '../spec/load/compose/scan.ts';
import { COMPOSE_FILES, normaliseName, OVERRIDE_FILES } from '../spec/load/file-names.ts';
import { COMPOSE_LIKE } from '../spec/load/skipped.ts';
import { basename, dirname, join, resolvePath } from '../spec/repository-path.ts';
import { parseDocuments } from '../spec/yaml.ts';
import type { Checkout } from './checkout.ts';
import type { Project } from './project.ts';
import { isEncrypted, substituteVariables, type Variables } from './variables.ts';

export const DEFAULT_FILES: readonly string[] = COMPOSE_FILES;

const TOP_LEVEL_KEY = /^(?:version|name|include|services|networks|volumes|configs|secrets|models|x-.*)$/;

export type YamlMap = Readonly<Record<string, unknown>>;

export const isOverrideFile = (path: string): boolean => OVERRIDE_FILES.some((name) => name === basename(path));

export interface ComposeFile {
  readonly documents: readonly YamlMap[];
  readonly services: readonly string[];
  readonly references: readonly Reference[];
  /** Every service has something to run, so the file can be a project without another file. */
  readonly isComplete: boolean;
}

/** A file that a project loads. */
export interface LoadedFile {
  readonly path: string;
  readonly via: 'main' | 'include' | 'extends';
  /** The folder from which the file's relative paths start. */
  readonly base: string;
  readonly envFiles: readonly string[];
  /** The one service that `extends` takes from the file. */
  readonly service?: string | undefined;
}

type ProjectFiles = Pick<Project, 'folder' | 'files' | 'envFiles' | 'vars'>;

export class ComposeFiles {
  readonly checkout: Checkout;
  /** The files that will be in the commit. */
  readonly paths: ReadonlySet<string>;
  readonly #parsed = new Map<string, ComposeFile>();

  constructor(checkout: Checkout, paths: Iterable<string>) {
    this.checkout = checkout;
    // Only Compose and `.env` files are taken from a submodule, whose scripts and settings say nothing about this
    // fleet.
    const pinned = checkout.submoduleFiles?.filter(
      (path) => basename(path) === '.env' || COMPOSE_LIKE.test(basename(path)),
    );
    this.paths = new Set([...paths, ...(pinned ?? [])].sort());
  }

  findSubmodule(path: string): string | undefined {
    return this.checkout.submodules.find((root) => isWithin(path, root));
  }

  /**
   * Returns '' for a file that cannot be read. Such a file does not count as complete, and `init` lists it as left out.
   */
  readText(path: string): string {
    const text = this.checkout.read(path);
    return typeof text === 'string' ? text : '';
  }

  parse(path: string): ComposeFile {
    const known = this.#parsed.get(path);
    if (known) return known;
    const { parsed } = parseDocuments(path, this.readText(path));
    const documents = parsed.map(({ value }) => asMap(value));
    const services = documents.flatMap((document) => Object.entries(asMap(document.services)));
    const references = parsed.flatMap((document) => scanCompose(document).references);
    const canRun = (service: unknown): boolean =>
      ['image', 'build', 'extends', 'provider'].some((key) => asMap(service)[key]);
    const file: ComposeFile = {
      documents,
      services: services.map(([name]) => name),
      references,
      isComplete:
        references.some(({ kind }) => kind === 'include') ||
        (services.length > 0 && services.every(([, service]) => canRun(service))),
    };
    this.#parsed.set(path, file);
    return file;
  }

  /** CI pipelines, dashboards and Helm values have `services` too, but beside keys that Compose refuses. */
  isComposeFile(path: string): boolean {
    const name = basename(path);
    if (DEFAULT_FILES.includes(name) || isOverrideFile(path)) return true;
    if (!/\.ya?ml$/.test(name) || name.includes('gitlab-ci')) return false;
    if (!/^ *["']?(?:services|include)["']? *:/m.test(this.readText(path))) return false;
    const { documents, services, references } = this.parse(path);
    if (documents.length === 0) return name.includes('compose');
    return (
      (services.length > 0 || references.some(({ text }) => /\.ya?ml$/.test(text))) &&
      documents.every((document) => Object.keys(document).every((key) => TOP_LEVEL_KEY.test(key)))
    );
  }

  readVariables(envFiles: readonly string[]): Variables {
    return evaluateEnvFile(envFiles.map((path) => this.readText(path)).join('\n'), () => undefined);
  }

  /** The files that a bare `docker compose` uses in `folder`. */
  findDefaultFiles(folder: string): readonly string[] {
    const variables = this.readVariables([join(folder, '.env')]);
    const listed = splitEnvList(variables.get('COMPOSE_FILE'), variables.get('COMPOSE_PATH_SEPARATOR') || ':');
    if (listed.length > 0) return listed.flatMap((path) => resolvePath(folder, path) ?? []);
    const main = DEFAULT_FILES.map((name) => join(folder, name)).find((path) => this.paths.has(path));
    // The overlay supplies an override file that git does not track.
    const override = OVERRIDE_FILES.map((name) => join(folder, name)).find((path) => this.checkout.exists(path));
    return main === undefined ? [] : override === undefined ? [main] : [main, override];
  }

  /** The name that `.env` or a `name:` key gives the project; empty if there is none. */
  findDeclaredName(folder: string, files: readonly string[]): string {
    const variables = this.readVariables([join(folder, '.env')]);
    const declared = files.flatMap((path) => this.parse(path).documents).findLast(({ name }) => name)?.name;
    const name =
      substituteVariables('$COMPOSE_PROJECT_NAME', variables) || substituteVariables(String(declared ?? ''), variables);
    return isEncrypted(name) ? '' : normaliseName(name);
  }

  findProjectName(folder: string, files: readonly string[]): string {
    return (
      this.findDeclaredName(folder, files) ||
      normaliseName(basename(dirname(files[0] ?? '')) || this.checkout.folderName)
    );
  }

  readProjectVariables({ folder, envFiles = [join(folder, '.env')], vars = {} }: ProjectFiles): Variables {
    const own = Object.entries(vars).map(([name, value]) => [name, String(value)] as const);
    return new Map([...this.readVariables(envFiles), ...own]);
  }

  /** The files whose services belong to the project. */
  listParts({ folder, files, envFiles = [join(folder, '.env')] }: ProjectFiles): readonly LoadedFile[] {
    return this.listLoadedFiles(files, envFiles).filter(({ via }) => via !== 'extends');
  }

  /** Unlike in Compose, a later file replaces a key of a service as a whole. */
  listServices(project: ProjectFiles): ReadonlyMap<string, YamlMap> {
    const services = new Map<string, YamlMap>();
    for (const document of this.listParts(project).flatMap(({ path }) => this.parse(path).documents))
      for (const [name, service] of Object.entries(asMap(document.services)))
        services.set(name, { ...services.get(name), ...asMap(service) });
    return services;
  }

  /** `files` and every local file that they include or extend, directly or not. */
  listLoadedFiles(files: readonly string[], envFiles: readonly string[]): readonly LoadedFile[] {
    const base = dirname(files[0] ?? '');
    const loaded = new Map<string, LoadedFile>(files.map((path) => [path, { path, via: 'main', base, envFiles }]));
    for (const parent of loaded.values()) {
      const variables = this.readVariables(parent.envFiles);
      const resolve = (text: string): string | never[] =>
        isRemote(text) ? [] : (resolvePath(parent.base, substituteVariables(text, variables)) ?? []);
      const { references, documents } = this.parse(parent.path);
      const includes = documents.flatMap((document) => document.include).map(asMap);
      for (const { kind, text, files: texts = [text], projectDirectory, service } of references) {
        if (kind !== 'include' && kind !== 'extends') continue;
        const paths = texts.flatMap(resolve);
        const [folder = dirname(paths[0] ?? '')] = [projectDirectory ?? []].flat().flatMap(resolve);
        const declared = includes.find((include) => [include.path].flat()[0] === text)?.env_file;
        const own = declared ? [declared].flat().map(String).flatMap(resolve) : [join(folder, '.env')];
        const envFiles = kind === 'include' ? [...own, ...parent.envFiles] : parent.envFiles;
        for (const path of paths) {
          const key = service === undefined ? path : `${path}\0${service}`;
          if (!loaded.has(key)) loaded.set(key, { path, via: kind, base: folder, envFiles, service });
        }
      }
    }
    return [...loaded.values()];
  }
}

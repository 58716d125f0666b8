// Walks a project's Compose files through `include` and `extends`, and adds every path that they reference to the project.

import { isWithin } from '../../../paths.ts';
import type { Place } from '../../diagnostic.ts';
import type { DeclaredBind } from '../../loaded.ts';
import { dirname, join, resolvePath } from '../../repository-path.ts';
import { type Parsed, parseDocuments } from '../../yaml.ts';
import type { Reading } from '../batch-reads.ts';
import { checkNotEncrypted, isMissing, unreadableFileDiagnostic, wholeFile } from '../diagnostics.ts';
import { guessYamlPaths } from '../file-names.ts';
import { locatePath, MAX_COMPOSE_FILES, readComposeAnswer, TOO_MANY_FILES } from './follow.ts';
import type { ProjectEnvironment } from './project-environment.ts';
import type { ProjectFiles } from './project-files.ts';
import { type Extension, isRemote, type Reference, scanCompose } from './scan.ts';

/** Stands for the repository's root in `$PWD`. */
const ROOT_PLACEHOLDER = '/<windlass-repository>';

interface ComposeFile {
  readonly path: string;
  /** The folder that its relative paths start from. */
  readonly base: string;
  /** The one service that `extends` takes from the file, or null if the whole file is used. */
  readonly service: string | null;
  /** The `include` or `extends` that led to this file. Null for the project's top-level files. */
  readonly from: Reference | null;
  readonly place: Place;
}

export class ComposeGraph {
  readonly services = new Set<string>();
  readonly extensions: Record<string, Extension> = {};
  /** The top-level `name` values in file order, uninterpolated. */
  readonly names: { readonly text: string; readonly place: Place }[] = [];
  readonly includes = new Set<string>();
  readonly binds: DeclaredBind[] = [];
  /**
   * The files that are included by a path with variables. If such a path cannot be interpolated, this has the folder
   * that the file would be in.
   */
  readonly variableIncludes = new Set<string>();
  hasAllServices = true;
  isNameCertain = true;
  readonly #files: ProjectFiles;
  readonly #visited = new Set<string>();
  /** A file is visited once for each service that is taken from it, but parsed only once. */
  readonly #parsed = new Map<string, ReturnType<typeof parseDocuments>>();
  readonly #includeDirectories = new Set<string>();
  readonly #queue: ComposeFile[] = [];
  /** The references left for `walkDeferred`: those with variables, and untracked paths that may lead through a link. */
  readonly #deferred: { readonly reference: Reference; readonly base: string }[] = [];
  /**
   * True once references with variables are followed. A bad path is then no error here, because it may be a host path
   * or depend on secrets. It is checked later, when the stack is resolved for a deploy.
   */
  #isPastVariable = false;

  constructor(files: ProjectFiles) {
    this.#files = files;
  }

  /** Follows the references that are written without variables. */
  *walk(paths: readonly string[], directory: string, place: Place): Reading<void> {
    for (const path of paths) this.#queue.push({ path, base: directory, service: null, from: null, place });
    yield* this.#drainQueue();
  }

  /** Follows the remaining references. They may use the project's name, which is known only after `walk`. */
  *walkDeferred(environment: ProjectEnvironment, directory: string, name: string): Reading<void> {
    this.#isPastVariable = true;
    this.#files.skipCoveredPaths();
    const overrides = { PWD: `${ROOT_PLACEHOLDER}/${directory}`, COMPOSE_PROJECT_NAME: name };
    while (this.#deferred.length > 0) {
      const batch = this.#deferred.splice(0);
      for (const base of new Set(batch.map((item) => item.base))) {
        const references = batch.filter((item) => item.base === base).map((item) => item.reference);
        for (const reference of yield* this.#interpolate(references, base, environment, overrides)) {
          if (namesComposeFile(reference)) this.#enqueue(reference, base);
          else {
            this.#addBind(reference, base);
            const path = this.#resolve(reference.text, reference, base);
            if (path !== null) yield* this.#files.addThroughLinks(path, reference.place);
          }
        }
      }
      yield* this.#drainQueue();
    }
  }

  /** Interpolates the references, and returns those that can add a file or folder to the project. */
  *#interpolate(
    references: readonly Reference[],
    base: string,
    environment: ProjectEnvironment,
    overrides: Readonly<Record<string, string>>,
  ): Reading<Reference[]> {
    const literal = references.filter((reference) => !hasVariable(reference));
    if (literal.length === references.length) return literal;
    const defaults = this.#includeDirectories.has(base) ? yield* environment.readFile(join(base, '.env')) : [];
    const needed: Reference[] = [];
    for (const reference of references.filter(hasVariable))
      if (namesComposeFile(reference) || (yield* environment.mayLeadUpwards(reference.text, defaults)))
        needed.push(reference);
    if (!needed[0]) return literal;
    const templates = [...new Set(needed.flatMap(listReferenceTexts))];
    const values = yield* environment.interpolate(templates, defaults, overrides);
    if (!Array.isArray(values)) {
      // An invalid variable is not reported here. Compose rejects it later, when the stack is resolved for a deploy and
      // more variables are known.
      if (values.refused !== 'failed' || values.code !== 'COMPOSE_INVALID')
        this.#files.diagnostics.push(unreadableFileDiagnostic(needed[0].place.file, values));
      for (const { kind, text } of needed) {
        const folder = resolvePath(base, literalPrefix(text));
        if (kind === 'include' && folder !== null) this.variableIncludes.add(folder);
      }
      return literal;
    }
    const fill = (text: string): string => values[templates.indexOf(text)] ?? text;
    const filled = needed.map((reference) => ({
      ...reference,
      text: fill(reference.text),
      ...(reference.files ? { files: reference.files.map(fill) } : {}),
      ...(reference.service ? { service: fill(reference.service) } : {}),
      ...(reference.projectDirectory ? { projectDirectory: fill(reference.projectDirectory) } : {}),
    }));
    return [...literal, ...filled];
  }

  *#drainQueue(): Reading<void> {
    for (let file = this.#queue.shift(); file && this.#visited.size <= MAX_COMPOSE_FILES; file = this.#queue.shift()) {
      const key = JSON.stringify([file.path, file.base, file.service]);
      if (this.#visited.has(key)) continue;
      this.#visited.add(key);
      if (this.#visited.size > MAX_COMPOSE_FILES)
        this.#files.diagnostics.push({ severity: 'error', ...TOO_MANY_FILES, place: file.place });
      else for (const document of yield* this.#parse(file)) this.#scan(file, document);
    }
  }

  *#parse(file: ComposeFile): Reading<readonly Parsed[]> {
    const { path, from, place } = file;
    const { text } = yield* this.#files.read(path, place);
    if (isMissing(text) && this.#files.isOverlayOnNode) {
      this.hasAllServices = false;
      return [];
    }
    if (typeof text !== 'string') {
      this.#markUnread(file);
      if (from === null || text.refused === 'failed')
        this.#files.diagnostics.push(unreadableFileDiagnostic(path, text));
      else if (!this.#isPastVariable)
        this.#error(
          'REFERENCE_MISSING',
          place,
          `\`${from.kind}\` names ${JSON.stringify(from.text)}, which cannot be read`,
          `expected the file ${path} in the repository`,
          'correct the path, or commit the file',
        );
      return [];
    }
    const encrypted = checkNotEncrypted(path, text);
    if (encrypted) {
      this.#files.diagnostics.push(encrypted);
      this.#markUnread(file);
      return [];
    }
    const { parsed, diagnostics } = this.#parsed.get(path) ?? parseDocuments(path, text);
    this.#parsed.set(path, { parsed, diagnostics });
    if (diagnostics.length === 0) {
      // Compose accepts an override file that is commented out.
      if (parsed.length === 0 && this.#visited.size === 1)
        this.#error('DOCUMENT_EMPTY', wholeFile(path), `${path} is empty`, 'expected a Compose file');
      return parsed;
    }
    // Compose's YAML parser is more lenient than ours, so it decides about syntax. Our size limits still hold.
    if (diagnostics.every(({ code }) => code === 'YAML_INVALID')) {
      const answer = yield* this.#files.ask({ kind: 'parse', text });
      if (typeof answer === 'string') return readComposeAnswer(path, answer);
    }
    this.#files.diagnostics.push(...diagnostics);
    this.#markUnread(file);
    this.#guessFromText(file, text);
    return parsed;
  }

  #markUnread(file: ComposeFile): void {
    this.hasAllServices = false;
    if (file.from === null) this.isNameCertain = false;
  }

  /**
   * Guesses the project's name and includes from a file that does not parse. A syntax error must neither rename the
   * stack nor turn the projects that it includes into stacks.
   */
  #guessFromText({ path, base, from }: ComposeFile, text: string): void {
    const name = /^name:\s*["']?([a-z0-9][a-z0-9_-]*)["']?\s*(?:#.*)?$/m.exec(text)?.[1];
    if (from === null && name !== undefined) this.names.push({ text: name, place: wholeFile(path) });
    if (!/^include\s*:/m.test(text)) return;
    for (const guess of guessYamlPaths(text)) {
      const included = resolvePath(base, guess);
      if (included === null) this.variableIncludes.add(base);
      else if (included !== path) this.includes.add(included);
    }
  }

  #scan(file: ComposeFile, document: Parsed): void {
    if (typeof document.value !== 'object' || document.value === null || Array.isArray(document.value)) {
      this.#markUnread(file);
      this.#error(
        'COMPOSE_INVALID',
        document.place([]),
        `${file.path} is not a Compose file`,
        'expected a map with `services`',
      );
      return;
    }
    const scan = scanCompose(document, file.service);
    this.#files.diagnostics.push(...scan.diagnostics);
    if (file.from === null && scan.name !== null) this.names.push({ text: scan.name, place: document.place(['name']) });
    if (file.service === null) {
      for (const service of scan.services) this.services.add(service);
      for (const [service, extension] of Object.entries(scan.extensions))
        this.extensions[service] = { ...this.extensions[service], ...extension };
    }
    for (const reference of scan.references) {
      if (hasVariable(reference)) this.#deferred.push({ reference, base: file.base });
      if (namesComposeFile(reference)) this.#enqueue(reference, file.base);
      else this.#addPath(reference, file.base);
    }
  }

  /** Queues the files of an `include` or `extends`. */
  #enqueue(reference: Reference, base: string): void {
    const { kind, files = [], service = null, place, projectDirectory } = reference;
    const paths = files.flatMap((text) => this.#locate(text, reference, base) ?? []);
    const [first] = paths;
    if (first === undefined) return;
    const directory =
      projectDirectory === undefined || projectDirectory.includes('$')
        ? dirname(first)
        : this.#resolve(projectDirectory, reference, base);
    if (directory === null) return;
    for (const path of paths) this.#queue.push({ path, base: directory, service, from: reference, place });
    if (kind === 'extends') return;
    this.#includeDirectories.add(directory);
    this.#files.add(join(directory, '.env'), place);
    for (const path of paths) (this.#isPastVariable ? this.variableIncludes : this.includes).add(path);
  }

  /** The repository path of a referenced Compose file; null if it is remote or still has a variable. */
  #locate(text: string, reference: Reference, base: string): string | null {
    if (!isRemote(text) && !text.includes('$')) return this.#resolve(text, reference, base);
    this.hasAllServices = false;
    if (isRemote(text))
      this.#files.diagnostics.push({
        severity: 'warning',
        code: 'REFERENCE_REMOTE',
        summary: `\`${reference.kind}\` refers to the remote file ${JSON.stringify(text)}`,
        detail: 'its content is not part of the commit, so changes to it are not detected',
        help: 'copy the file into the repository',
        place: reference.place,
      });
    else {
      const folder = this.#resolve(literalPrefix(text), reference, base);
      if (folder !== null) this.#files.add(folder, reference.place);
    }
    return null;
  }

  #addBind({ kind, text, place, isReadOnly }: Reference, base: string): void {
    const prefix = literalPrefix(text);
    const path = kind === 'bind' && !text.startsWith('~') ? locatePath(prefix, base, ROOT_PLACEHOLDER) : null;
    if (path === null || path.startsWith('/')) return;
    const isPrefix = prefix !== text.replaceAll('$$', '$');
    this.binds.push({ path, file: place.file, isWritable: !isReadOnly, ...(isPrefix && { isPrefix }) });
  }

  #addPath(reference: Reference, base: string): void {
    this.#addBind(reference, base);
    const { place } = reference;
    const path = this.#resolve(literalPrefix(reference.text), reference, base);
    if (path === null || this.#files.add(path, place) || isWithin(path, this.#files.folder)) return;
    if (!hasVariable(reference)) this.#deferred.push({ reference, base });
  }

  /** The repository path of a reference; null if it is outside the repository. */
  #resolve(text: string, reference: Reference, base: string): string | null {
    const { kind, place } = reference;
    const path = locatePath(text, base, ROOT_PLACEHOLDER);
    const isAbsolute = text.startsWith('~') || (path?.startsWith('/') ?? false);
    if (path !== null && !isAbsolute) return path;
    // Host paths are legal where Compose mounts or reads them; a relative path out of the repository would reach the controller's own state.
    const isLegal = isAbsolute && ['bind', 'build', 'config', 'secret', 'env_file'].includes(kind);
    // With an overlay, the resolver looks for a mount source beside the old checkout.
    const isMount = ['bind', 'config', 'secret'].includes(kind);
    const mayBeBesideOverlay = isMount && this.#files.hasOverlay;
    if (!isLegal && !reference.isOptional && !mayBeBesideOverlay && !this.#isPastVariable)
      this.#error(
        'PATH_OUTSIDE',
        place,
        `\`${kind}\` names ${JSON.stringify(reference.text)}, outside the repository`,
        isAbsolute ? 'expected a file of the repository' : 'expected a path that stays inside the repository',
        isMount ? 'write an absolute host path, or pass the checkout as --overlay' : 'put the file into the repository',
      );
    return null;
  }

  #error(code: string, place: Place, summary: string, detail: string, help?: string): void {
    this.#files.diagnostics.push({ severity: 'error', code, summary, detail, ...(help ? { help } : {}), place });
  }
}

const namesComposeFile = ({ kind }: Reference): boolean => kind === 'include' || kind === 'extends';

const listReferenceTexts = ({ text, files = [], service, projectDirectory }: Reference): string[] =>
  [text, ...files, service, projectDirectory].filter((value) => value !== undefined);

const hasVariable = (reference: Reference): boolean => listReferenceTexts(reference).some((text) => text.includes('$'));

/** The folder in front of the first variable; the whole text when there is none. */
function literalPrefix(text: string): string {
  const variableIndex = text.search(/\$(?!\$)/);
  if (variableIndex < 0) return text.replaceAll('$$', '$');
  const folder = text.slice(0, variableIndex);
  return folder.includes('/') ? folder.slice(0, folder.lastIndexOf('/') + 1) || '/' : '.';
}

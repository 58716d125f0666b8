// Walks a project's Compose files to stage every file that Compose will read. Compose cannot list them: it fails on the first missing
// env file, silently skips optional ones, and leaves their paths out of its output.

import { homedir } from 'node:os';
import { join, resolve } from 'node:path';
import { Fault } from '../../../core/fault.ts';
import { asFields, asList } from '../../../core/json.ts';
import { digestParts } from '../../../core/render/content-digests.ts';
import { findUnset, interpolate, type Lookup, withoutUnset } from '../../../core/render/interpolation.ts';
import type { Place } from '../../../core/spec/diagnostic.ts';
import {
  type FileLink,
  type Include,
  listIncludes,
  locatePath,
  MAX_COMPOSE_FILES,
  readComposeAnswer,
  readExtends,
  TOO_MANY_FILES,
} from '../../../core/spec/load/compose/follow.ts';
import { isRemote } from '../../../core/spec/load/compose/scan.ts';
import { dirname } from '../../../core/spec/repository-path.ts';
import { type Parsed, type Path, parseDocuments } from '../../../core/spec/yaml.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import { ComposeQueries } from '../../source/compose-queries.ts';
import { getProjectPath } from '../../stack-paths.ts';
import type { Declaration } from '../declaration.ts';
import type { Resolution } from '../resolution.ts';
import { type FileReference, readEnvFile, readInputFile } from './input-files.ts';
import { warnAboutLiteralValues } from './literal-env-files.ts';
import { redirectEnvFile } from './sealed-inputs.ts';

/** A mount whose source contains an unset variable. An override file may still replace it. */
export interface UnsetMount {
  readonly variables: readonly string[];
  /** The absolute path that results from leaving the variables empty. */
  readonly source: string;
  readonly target: string;
  readonly place: Place;
}

export interface StagedInputs {
  /** Repository paths for `--env-file`; undefined to let Compose read `.env`. */
  readonly envFiles: readonly string[] | undefined;
  /** The values for `--profile`. */
  readonly profiles: readonly string[];
  readonly unsetMounts: readonly UnsetMount[];
  /** The variables of the top-level project. */
  readonly lookup: Lookup;
  /** The values of the project folder's tracked `.env`, if the project or one that it includes reads that file. */
  readonly dotenv: ReadonlyMap<string, string> | undefined;
  /** The env files for interpolation that lie on the host and set no variable. */
  readonly emptyDotenvFiles: readonly string[];
  /** All env files of each service that has one which Compose must be told to read literally, or from a copy. */
  readonly literalEnvFiles: ReadonlyMap<string, readonly FileReference[]>;
  /** The content of the files that were found. Undefined if Compose also reads remote ones. */
  readonly sourceTexts: readonly string[] | undefined;
  /** Whether an `include` or `extends` is remote, or might be for Compose, because of a variable or an odd key. */
  readonly mayFetch: boolean;
  /** The definitions of each service as they are written, in the order in which Compose merges them. */
  readonly services: ReadonlyMap<string, readonly Pick<ServicePart, 'fields' | 'lookup' | 'hasParent'>[]>;
  /** The top-level configs, secrets, volumes and networks as they are written, by keys such as `configs.NAME`. */
  readonly definitions: ReadonlyMap<string, Pick<ServicePart, 'fields' | 'lookup'>>;
  readonly serviceEnvFiles: ReadonlyMap<string, readonly ServiceEnvFile[]>;
}

interface ServiceEnvFile {
  readonly reference: FileReference;
  /** Null if the file does not exist. */
  readonly values: ReadonlyMap<string, string> | null;
  readonly isEmptyOnHost: boolean;
}

interface Scope {
  /** The repository folder that relative paths start from. */
  readonly base: string;
  readonly lookup: Lookup;
}

type Fields = Readonly<Record<string, unknown>>;

/** One of the definitions that Compose merges into a service. */
interface ServicePart extends Scope {
  readonly document: Parsed;
  /** The name in `document`, which differs for a service that is extended. */
  readonly name: string;
  readonly fields: Fields;
  /** Whether the service that this part extends was found. */
  readonly hasParent: boolean;
  readonly place: (...path: Path) => Place;
}

const trace = (value: unknown, { lookup }: Scope): string =>
  typeof value === 'object' ? '' : interpolate(String(value ?? ''), lookup);
const expand = (value: unknown, scope: Scope): string => withoutUnset(trace(value, scope));

export const stageInputs = (resolution: Resolution, declaration: Declaration): Promise<StagedInputs> =>
  new InputWalker(resolution).walk(declaration);

class InputWalker {
  readonly #resolution: Resolution;
  readonly #documents = new Map<string, readonly Parsed[]>();
  readonly #services = new Map<string, ServicePart[]>();
  readonly #unsetMounts: UnsetMount[] = [];
  readonly #literalEnvFiles = new Map<string, readonly FileReference[]>();
  readonly #serviceEnvFiles = new Map<string, readonly ServiceEnvFile[]>();
  readonly #definitions = new Map<string, Pick<ServicePart, 'fields' | 'lookup'>>();
  readonly #texts: string[] = [];
  readonly #emptyDotenvFiles: string[] = [];
  readonly #trackedVariables = new Map<string, ReadonlyMap<string, string>>();
  #hasRemoteFiles = false;
  #hasVariableFiles = false;
  #visits = 0;

  constructor(resolution: Resolution) {
    this.#resolution = resolution;
  }

  /** Lists the profiles that a job's service and its dependencies need, because Compose refuses a missing dependency. */
  #listJobProfiles(enabled: readonly string[]): readonly string[] {
    const { jobService } = this.#resolution;
    const names = new Set(jobService === undefined ? [] : [jobService]);
    const added = new Set<string>();
    for (const name of names) {
      const parts = this.#services.get(name);
      // Only Compose can read the service of a remote file.
      if (!parts) return ['*'];
      if (isActive(parts, enabled)) continue;
      for (const part of parts) {
        const { profiles, depends_on: dependencies } = part.fields;
        for (const profile of asList(profiles)) added.add(expand(profile, part));
        for (const other of Array.isArray(dependencies) ? dependencies : Object.keys(asFields(dependencies)))
          names.add(expand(other, part));
      }
    }
    return [...added];
  }

  async walk({ text, environment }: Declaration): Promise<StagedInputs> {
    const { stack, treeDir } = this.#resolution;
    const { place } = stack;
    const layout = stack.layout.kind === 'compose' ? stack.layout : null;
    const base = getProjectPath(stack);
    const documents = [...parseDocuments(place.file, text ?? '').parsed].map(
      (parsed): Parsed => ({ ...parsed, place: () => place }),
    );
    for (const path of layout?.files ?? []) documents.push(...(await this.#parse(path, place)));

    const variables = new Map(Object.entries({ PWD: join(treeDir, base), ...environment, HOME: homedir() }));
    const envFiles = layout?.envFiles?.map(
      (path, index): FileReference =>
        path.startsWith('/') ? { path, place, copyTo: `.windlass-env-files/${index}.env` } : { path, place },
    );
    const dotenv = { path: join(base, '.env'), place, isOptional: true };
    const lookup = await this.#loadVariables(envFiles ?? [dotenv], (name) => variables.get(name));
    variables.set('COMPOSE_PROJECT_NAME', getProjectName(stack.name));
    await this.#visitProject(documents, { base, lookup }, layout?.files ?? []);

    const enabled = layout?.profiles.length
      ? layout.profiles
      : withoutUnset(lookup('COMPOSE_PROFILES') ?? '').split(/\s*,\s*/);
    const added = this.#listJobProfiles(enabled);
    const profiles = [...enabled.filter(Boolean), ...added];
    for (const [name, parts] of this.#services) {
      let files: readonly ServiceEnvFile[] = [];
      for (const part of parts) {
        await this.#stageLabelFiles(part);
        if (!isActive(parts, profiles)) continue;
        this.#traceMounts(part);
        const isReset = 'env_file' in part.fields && asList(part.fields.env_file).length === 0;
        files = isReset ? [] : [...files, ...(await this.#stageEnvFiles(part))];
      }
      this.#serviceEnvFiles.set(name, files);
      const references = files.map(({ reference }) => reference);
      if (references.some(({ prefersRaw, isRaw, copyTo }) => (prefersRaw && isRaw) || copyTo))
        this.#literalEnvFiles.set(name, references);
    }
    return {
      envFiles: envFiles?.map(({ path, copyTo }) => copyTo ?? path),
      profiles: added.length > 0 ? profiles : (layout?.profiles ?? []),
      unsetMounts: this.#unsetMounts,
      lookup,
      dotenv: this.#trackedVariables.get(dotenv.path),
      emptyDotenvFiles: this.#emptyDotenvFiles,
      literalEnvFiles: this.#literalEnvFiles,
      sourceTexts: this.#hasRemoteFiles ? undefined : this.#texts,
      mayFetch: this.#hasRemoteFiles || this.#hasVariableFiles,
      services: this.#services,
      definitions: this.#definitions,
      serviceEnvFiles: this.#serviceEnvFiles,
    };
  }

  async #readEnvFile(reference: FileReference, lookup: Lookup): ReturnType<typeof readEnvFile> {
    const file = await readEnvFile(this.#resolution, reference, lookup);
    if (file) this.#texts.push(file.text);
    return file;
  }

  /** Returns the paths of the files that an `include` or `extends` names, without the remote ones. */
  async #locateFiles({ files, place }: FileLink, scope: Scope): Promise<string[]> {
    const local = files.filter((file) => !isRemote(expand(file, scope)));
    this.#hasRemoteFiles ||= local.length < files.length;
    this.#hasVariableFiles ||= files.some((file) => file.includes('$'));
    const paths: string[] = [];
    for (const file of local) paths.push((await this.#findBelowTilde(file, scope)) ?? this.#locate(file, scope, place));
    return paths;
  }

  /** Compose 2 takes a `~` at the start of a Compose file's path as the name of a folder. Returns such a file from git. */
  async #findBelowTilde(written: string, scope: Scope): Promise<string | null> {
    const { treeDir, tracked } = this.#resolution;
    const text = expand(written, scope);
    const path = text.startsWith('~') ? locatePath(text, scope.base, treeDir) : null;
    const target = path && !path.startsWith('/') ? await tracked.followLinks(path) : null;
    return target !== null && tracked.get(target) ? path : null;
  }

  /** Later files override earlier ones, and `parent` overrides them all. */
  async #loadVariables(references: readonly FileReference[], parent: Lookup): Promise<Lookup> {
    const resolution = this.#resolution;
    const values = new Map<string, string>();
    const lookup: Lookup = (name) => parent(name) ?? values.get(name);
    for (const reference of references) {
      const file = await this.#readEnvFile(reference, lookup);
      if (file === null) blockIfVanished(resolution, reference);
      else if (!file.isOnHost) this.#trackedVariables.set(reference.path, file.values);
      else if (file.values.size > 0) {
        const hostDotenvFiles = [...(resolution.desiredFields.hostDotenvFiles ?? []), reference.path];
        resolution.desiredFields = { ...resolution.desiredFields, hostDotenvFiles };
      } else this.#emptyDotenvFiles.push(reference.path);
      for (const [name, value] of file?.values ?? []) values.set(name, value);
    }
    return lookup;
  }

  async #parse(path: string, place: Place): Promise<readonly Parsed[]> {
    if (++this.#visits > MAX_COMPOSE_FILES) throw this.#resolution.invalid({ ...TOO_MANY_FILES, place });
    const known = this.#documents.get(path);
    if (known) return known;
    const file = await readInputFile(this.#resolution, { path, place }, 'compose');
    const text = new TextDecoder().decode(file?.bytes);
    this.#texts.push(text);
    this.#resolution.interpolatedFiles.set(path, { path, text, isPrivate: false });
    const parsed = await parseComposeFile(this.#resolution, path, text);
    this.#documents.set(path, parsed);
    for (const { value } of parsed)
      for (const name of Object.keys(asFields(asFields(value).services))) this.#resolution.publicNames.add(name);
    return parsed;
  }

  /** `ancestors` are the including files. The walk stops at a cycle, which Compose reports. */
  async #visitProject(documents: readonly Parsed[], scope: Scope, ancestors: readonly string[]): Promise<void> {
    for (const document of documents) {
      const { services, volumes } = asFields(document.value);
      this.#resolution.sources.addDocument(document);
      for (const include of listIncludes(document)) await this.#visitInclude(include, scope, ancestors);
      for (const name of Object.keys(asFields(services))) {
        const parts = await this.#listParts(document, name, scope, new Set());
        this.#services.getOrInsert(name, []).push(...parts);
        for (const parent of parts.slice(0, -1).reverse())
          this.#resolution.sources.addParent(name, parent.document, parent.name);
      }
      for (const kind of ['configs', 'secrets', 'volumes', 'networks'])
        for (const [key, fields] of Object.entries(asFields(asFields(document.value)[kind])))
          this.#definitions.set(`${kind}.${key}`, { fields: asFields(fields), lookup: scope.lookup });
      for (const [key, volume] of Object.entries(asFields(volumes)))
        this.#traceSource(
          trace(asFields(asFields(volume).driver_opts).device, scope),
          key,
          scope,
          document.place(['volumes', key]),
        );
    }
  }

  async #visitInclude(include: Include, scope: Scope, ancestors: readonly string[]): Promise<void> {
    const { place, projectDirectory } = include;
    this.#hasRemoteFiles ||= include.isAmbiguous;
    const paths = await this.#locateFiles(include, scope);
    const [first] = paths;
    if (first === undefined || ancestors.includes(first)) return;
    const base = projectDirectory === undefined ? dirname(first) : this.#locate(projectDirectory, scope, place);
    const documents: Parsed[] = [];
    for (const path of paths) documents.push(...(await this.#parse(path, place)));
    const envFiles: FileReference[] = [];
    for (const path of include.envFiles) envFiles.push({ path: await this.#locateEnvFile(path, scope, place), place });
    const dotenv = { path: join(base, '.env'), place, isOptional: true };
    const lookup = await this.#loadVariables(envFiles.length > 0 ? envFiles : [dotenv], scope.lookup);
    await this.#visitProject(documents, { base, lookup }, [...ancestors, first]);
  }

  /** The services that a service extends, then the service itself. */
  async #listParts(document: Parsed, name: string, scope: Scope, visited: Set<Fields>): Promise<ServicePart[]> {
    const fields = asFields(asFields(asFields(document.value).services)[name]);
    if (visited.has(fields)) return [];
    visited.add(fields);
    const place = (...path: Path): Place => document.place(['services', name, ...path]);
    const link = readExtends(document, name);
    const inherited: ServicePart[] = [];
    if (link) {
      const service = expand(link.service, scope);
      if (link.files.length === 0) inherited.push(...(await this.#listParts(document, service, scope, visited)));
      for (const path of await this.#locateFiles(link, scope))
        for (const parent of await this.#parse(path, link.place))
          inherited.push(...(await this.#listParts(parent, service, { ...scope, base: dirname(path) }, visited)));
    }
    const hasParent = inherited.some((part) => part.name in asFields(asFields(part.document.value).services));
    return [...inherited, { ...scope, document, name, fields, place, hasParent }];
  }

  async #stageEnvFiles(part: ServicePart): Promise<readonly ServiceEnvFile[]> {
    const files: ServiceEnvFile[] = [];
    const values = new Map<string, string>();
    for (const [index, item] of asList(part.fields.env_file).entries()) {
      const { path, required, format } = asFields(typeof item === 'string' ? { path: item } : item);
      if (expand(path, part) === '') continue;
      const place = part.place('env_file', index);
      const located = await this.#locateEnvFile(path, part, place);
      // Compose would read an absolute path from the host, which no longer has the deployed content.
      const isCopied = this.#resolution.deployedFiles?.has(located);
      const reference = {
        path: located,
        ...(isCopied && { copyTo: `.windlass-env-files/${digestParts(located).slice(-16)}.env` }),
        place,
        isOptional: expand(required, part) === 'false',
        isRaw: format === 'raw',
        // The long syntax is Compose's own, so it keeps Compose's rules.
        prefersRaw: this.#resolution.stack.runtime === 'swarm' && typeof item === 'string',
      };
      const file = await this.#readEnvFile(reference, (name) => part.lookup(name) ?? values.get(name));
      for (const [name, value] of file?.values ?? []) values.set(name, value);
      const isLiteral = file !== null && file.literalVariables.length > 0;
      if (isLiteral) warnAboutLiteralValues(this.#resolution, reference, file.literalVariables);
      files.push({
        reference: isLiteral ? { ...reference, isRaw: true } : reference,
        values: file?.values ?? null,
        isEmptyOnHost: file?.isOnHost === true && file.values.size === 0,
      });
    }
    return files;
  }

  async #stageLabelFiles(part: ServicePart): Promise<void> {
    for (const path of asList(part.fields.label_file)) {
      const place = part.place('label_file');
      await this.#readEnvFile({ path: this.#locate(path, part, place), place }, part.lookup);
    }
  }

  #traceMounts(part: ServicePart): void {
    for (const [index, item] of asList(part.fields.volumes).entries()) {
      const [source = '', target = ''] =
        typeof item === 'string'
          ? trace(item, part).split(':')
          : [trace(asFields(item).source, part), trace(asFields(item).target, part)];
      this.#traceSource(source, withoutUnset(target), part, part.place('volumes', index));
    }
  }

  #traceSource(traced: string, target: string, { base }: Scope, place: Place): void {
    const variables = findUnset(traced);
    if (variables.length === 0) return;
    const source = resolve(this.#resolution.treeDir, base, expandHome(withoutUnset(traced)));
    this.#unsetMounts.push({ variables, source, target, place });
  }

  #locateEnvFile(written: unknown, scope: Scope, place: Place): Promise<string> {
    const path = this.#locate(written, scope, place);
    return redirectEnvFile(this.#resolution, path, { file: place.file, written, base: scope.base });
  }

  /** A repository path, or an absolute path on the host. */
  #locate(written: unknown, scope: Scope, place: Place): string {
    const path = locatePath(expandHome(expand(written, scope)), scope.base, this.#resolution.treeDir);
    if (path !== null) return path;
    throw this.#resolution.invalid({
      code: 'PATH_OUTSIDE',
      summary: `${JSON.stringify(written)} leads outside the repository`,
      help: 'move the file into the repository or the overlay, or use an absolute path below `envFileDirectories`',
      place,
    });
  }
}

/** A file that neither we nor Compose can parse is refused, because its references are unknown. */
async function parseComposeFile(resolution: Resolution, file: string, text: string): Promise<readonly Parsed[]> {
  const { parsed, diagnostics } = parseDocuments(file, text);
  if (diagnostics.length === 0) return parsed;
  if (diagnostics.some(({ code }) => code !== 'YAML_INVALID')) throw resolution.invalid(...diagnostics);
  try {
    return readComposeAnswer(file, await new ComposeQueries(resolution.deps).parse(text));
  } catch (error) {
    throw error instanceof Fault && error.code === 'COMPOSE_INVALID' ? resolution.invalid(...diagnostics) : error;
  }
}

const expandHome = (path: string): string => (path.startsWith('~') ? join(homedir(), path.slice(1)) : path);

/**
 * Whether the `enabled` profiles activate the service. An empty `profiles` list counts as `!reset`, which activates it,
 * because staging one file too many is safer than missing one.
 */
function isActive(parts: readonly ServicePart[], enabled: readonly string[]): boolean {
  const lists = parts
    .filter(({ fields }) => 'profiles' in fields)
    .map((part) =>
      Array.isArray(part.fields.profiles) ? part.fields.profiles.map((profile) => expand(profile, part)) : [],
    );
  return !lists.at(-1)?.length || enabled.includes('*') || lists.flat().some((profile) => enabled.includes(profile));
}

/** Without this check, a lost .env would redeploy the stack with default passwords and data paths. */
function blockIfVanished(resolution: Resolution, { path, place }: FileReference): void {
  const { deps, stack, snapshot } = resolution;
  // An archive brings the files that the stack had when it was backed up.
  if (snapshot.origin === 'archive') return;
  if (!deps.store.applied(stack.name)?.desired.hostDotenvFiles?.includes(path)) return;
  resolution.block({
    code: 'ENV_FILE_VANISHED',
    summary: `${path} was read from the host for the last deploy, and no longer exists`,
    help: 'restore the file or the `overlay` setting; to deploy without its values, create an empty file in its place, and accept the loss with `--accept-loss`',
    place,
  });
}

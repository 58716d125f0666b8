// Converts doco-cd deployment files into projects, and reports every field that has no equivalent.
import { asMap, isMap } from '../json.ts';
import { isWithin } from '../paths.ts';
import type { Place } from '../spec/diagnostic.ts';
import { normaliseName } from '../spec/load/file-names.ts';
import { basename, dirname, join, resolvePath } from '../spec/repository-path.ts';
import { type Parsed, parseDocuments } from '../spec/yaml.ts';
import { LOCAL_NODE } from '../state/placement.ts';
import { getUrlTail } from './checkout.ts';
import { type ComposeFiles, DEFAULT_FILES } from './compose-files.ts';
import { isExample } from './path-names.ts';
import { type ImportedProjects, type Project, type SkippedFile, toNodeName } from './project.ts';

export interface DocoImport extends ImportedProjects {
  readonly destroyed: SkippedFile[];
}

type Config = Readonly<Record<string, unknown>>;

const CONFIG_NAMES = ['.doco-cd.yaml', '.doco-cd.yml'];
const isString = (value: unknown): value is string => typeof value === 'string';
const isStringList = (value: unknown): value is string[] => Array.isArray(value) && value.every(isString);
const isSwitch = (value: unknown): boolean => typeof value === 'boolean' || isMap(value);
const isEnabled = (value: unknown): boolean => value === true || asMap(value).enabled === true;
const getDiscovery = (config: Config): unknown => config.auto_discovery ?? config.auto_discover;
const isVariableMap = (value: unknown): boolean =>
  isMap(value) &&
  Object.entries(asMap(value)).every(
    ([name, item]) => /^[A-Za-z_]\w{0,62}$/.test(name) && (item === null || typeof item !== 'object'),
  );

const IMPORTED_FIELDS = new Map<string, readonly [(value: unknown) => boolean, string]>([
  ['name', [isString, 'a string']],
  ['version', [isString, 'a string']],
  ['working_dir', [isString, 'a path']],
  ['context', [isString, 'the name of a Docker context']],
  ['repository_url', [isString, 'a URL']],
  ['compose_files', [isStringList, 'a list of paths']],
  ['env_files', [isStringList, 'a list of paths']],
  ['profiles', [isStringList, 'a list of names']],
  ['environment', [isVariableMap, 'a map of variables']],
  ['timeout', [(value) => Number.isInteger(value) && Number(value) >= 0, 'a number of seconds']],
  ['destroy', [isSwitch, 'true, false or a map']],
  ['auto_discovery', [isSwitch, 'true, false or a map']],
  ['auto_discover', [isSwitch, 'true, false or a map']],
  ['auto_discover_opts', [isMap, 'a map']],
]);

const READ_PROBLEMS = new Map<string, string>([
  ['missing', 'it is not in the working tree; restore it, or commit its removal'],
  ['too-large', 'it is larger than 1 MiB; make it smaller'],
  ['not-a-file', 'it is not a regular file; replace it with one'],
  ['unreadable', 'opening it failed; check its permissions'],
]);

const FIELD_HELP = new Map([
  ['external_secrets', 'put the values in a .env file in the overlay, in a SOPS file or in the vault'],
  ['reference', 'all stacks follow one ref; choose it with --ref'],
  ['webhook_filter', 'all stacks follow one ref; choose it with --ref'],
  ['reconciliation', 'use `drift` in stack.yaml'],
  ['force_recreate', 'Windlass recreates a service when its definition or files change'],
  ['build', 'move build options into the Compose file'],
  ['build_opts', 'move build options into the Compose file'],
]);

/**
 * With `usesNodes`, Docker contexts and named targets become nodes. `isRepositoryWide` means that a file in the root lists the
 * deployments, so doco-cd deploys no other project.
 */
export function importDocoCd(
  compose: ComposeFiles,
  usesNodes: boolean,
): DocoImport & { readonly isRepositoryWide: boolean } {
  const result: DocoImport = { projects: [], destroyed: [], unsupported: [], errors: [] };
  const getDepth = (path: string): number => (path === '' ? 0 : path.split('/').length);
  const paths = [...compose.paths];
  const pending = new Set(
    paths.filter((path) => /^\.doco-cd(\..+)?\.ya?ml$/.test(basename(path))).sort((a, b) => getDepth(a) - getDepth(b)),
  );
  const folders = [...new Set(paths.filter((path) => DEFAULT_FILES.includes(basename(path))).map(dirname))];
  const findConfig = (folder: string): string | undefined =>
    CONFIG_NAMES.map((name) => join(folder, name)).find((path) => compose.paths.has(path));
  /** Yields each project below `root`. A file in its folder overrides `config`, and is then not imported on its own. */
  function* discover(config: Config, file: string, root: string): Generator<[folder: string, config: Config]> {
    const depth = Number(asMap(getDiscovery(config)).depth ?? asMap(config.auto_discover_opts).depth) || Infinity;
    for (const folder of folders) {
      if (!isWithin(folder, root) || getDepth(folder) - getDepth(root) > depth) continue;
      const nestedFile = findConfig(folder) ?? file;
      const [nested] = nestedFile === file ? [] : readConfigs(compose, nestedFile, result);
      pending.delete(nestedFile);
      const environment = { ...asMap(config.environment), ...asMap(nested?.config.environment) };
      const name = basename(folder) || config.name;
      yield [folder, { ...config, name, ...nested?.config, environment }];
    }
  }

  let hasRootConfig = false;
  for (const file of pending) {
    const target = usesNodes ? toNodeName(/^\.doco-cd\.(.+)\.ya?ml$/.exec(basename(file))?.[1] ?? '') : '';
    if ((file !== findConfig(dirname(file)) && target === '') || isExample(file)) {
      const help = 'this file is not imported; copy it to .doco-cd.yaml to import it instead of the default target';
      result.unsupported.push({ place: { file, line: 0, column: 0 }, field: null, help });
      continue;
    }
    hasRootConfig ||= dirname(file) === '';
    const add = (config: Config, folder: string, place: Place): void =>
      addProject(compose, config, { folder, ...chooseNode(config, target, usesNodes) }, place, result);
    for (const { config, place } of readConfigs(compose, file, result)) {
      const root = resolvePath('', String(config.working_dir ?? dirname(file)).replace(/^\/+/, ''));
      if (root === null || isOtherSource(compose, config)) {
        const field = root === null ? 'working_dir' : config.repository_url ? 'repository_url' : 'source';
        result.unsupported.push({
          place,
          field,
          help: 'the deployment is outside this repository and was not imported',
        });
      } else if (!isEnabled(getDiscovery(config))) add(config, root, place);
      else for (const [folder, found] of discover(config, file, root)) add(found, folder, place);
    }
  }
  return { ...result, isRepositoryWide: hasRootConfig && result.projects.length > 0 };
}

type Destination = Pick<Project, 'folder' | 'node' | 'context' | 'suspended'>;

/**
 * Chooses the node of a deployment. A target, the NAME in `.doco-cd.NAME.yaml`, usually stands for the doco-cd instance
 * of one host. A Docker `context` makes that instance deploy to another host, so it takes precedence.
 */
function chooseNode({ context }: Config, target: string, usesNodes: boolean): Omit<Destination, 'folder'> {
  if (!isString(context) || context === 'default') return target === '' ? {} : { node: target };
  const node = toNodeName(context);
  return usesNodes && node !== '' && node !== LOCAL_NODE
    ? { node, context }
    : { suspended: 'doco-cd deploys it to another Docker context' };
}

function isOtherSource({ checkout }: ComposeFiles, { source, repository_url: url }: Config): boolean {
  if (source !== undefined && source !== 'git') return true;
  if (!isString(url)) return false;
  return checkout.originUrl?.includes(':')
    ? getUrlTail(url, 2) !== getUrlTail(checkout.originUrl, 2)
    : getUrlTail(url, 1) !== checkout.folderName.toLowerCase();
}

/** The valid documents of a file, without the false and empty values that doco-cd treats as unset. */
function readConfigs(compose: ComposeFiles, file: string, result: DocoImport): { config: Config; place: Place }[] {
  const text = compose.checkout.read(file);
  if (!isString(text)) {
    const summary = `cannot read ${file}: ${READ_PROBLEMS.get(text.refused) ?? text.refused}`;
    result.errors.push({ severity: 'error', code: 'TEXT_UNREADABLE', summary, place: { file, line: 0, column: 0 } });
    return [];
  }
  const { parsed, diagnostics } = parseDocuments(file, text);
  result.errors.push(...diagnostics);
  const lines = text.split('\n');
  return parsed
    .filter((document) => checkFields(document, result))
    .map((document) => {
      const fields = asMap(document.value);
      // YAML reads `1.10` and `0022` as numbers, but the container must get the text as it was written.
      const environment = Object.entries(asMap(fields.environment)).map(([name, value]) => {
        const { line, column } = document.place(['environment', name]);
        const written = /^[\w.+-]+/.exec(lines[line - 1]?.slice(column - 1) ?? '')?.[0];
        return [name, isString(value) || value === null ? (value ?? '') : (written ?? String(value))];
      });
      const set = Object.entries(fields).filter(([, value]) => (Array.isArray(value) ? value.length > 0 : value));
      return {
        config: { ...Object.fromEntries(set), environment: Object.fromEntries(environment) },
        place: document.place([]),
      };
    });
}

function checkFields(document: Parsed, { errors, unsupported }: DocoImport): boolean {
  const count = errors.length;
  const refuse = (place: Place, summary: string): void => {
    errors.push({ severity: 'error', code: 'SPEC_INVALID', summary, place });
  };
  if (!isMap(document.value)) refuse(document.place([]), 'a doco-cd deployment must be a map');
  for (const [field, value] of Object.entries(asMap(document.value))) {
    if (value === null) continue;
    const place = document.place([field], 'key');
    const [isValid, expected] = IMPORTED_FIELDS.get(field) ?? [];
    if (!isValid) unsupported.push({ place, field, help: FIELD_HELP.get(field) ?? 'Windlass has no such setting' });
    else if (!isValid(value)) refuse(place, `\`${field}\` must be ${expected}`);
    else if (field.startsWith('auto_discover'))
      for (const option of Object.keys(asMap(value)).filter((key) => key !== 'enabled' && key !== 'depth'))
        unsupported.push({ place, field: `${field}.${option}`, help: 'use `prune` under `defaults` in fleet.yaml' });
  }
  return errors.length === count;
}

function addProject(
  compose: ComposeFiles,
  config: Config,
  destination: Destination,
  place: Place,
  result: DocoImport,
): void {
  const { folder } = destination;
  const report = (field: string, help: string): never[] => {
    result.unsupported.push({ place, field, help });
    return [];
  };
  const resolveAll = (field: string, texts: readonly string[]): string[] =>
    texts.flatMap(
      (text) => resolvePath(folder, text.replace(/^remote:/, '')) ?? report(field, `${text} is outside the repository`),
    );
  const listed = isStringList(config.compose_files) ? config.compose_files : DEFAULT_FILES;
  const files = resolveAll('compose_files', listed).filter((path) => compose.paths.has(path));
  if (files[0] === undefined) {
    report('compose_files', `git tracks none of the files in ${folder || '.'}, so the deployment was not imported`);
    return;
  }
  if (isEnabled(config.destroy)) {
    result.destroyed.push(...files.map((file): SkippedFile => ({ file, reason: 'destroyed', related: place.file })));
    return;
  }
  let { suspended } = destination;
  if (dirname(files[0]) !== folder)
    suspended ??= `its relative paths now start at the folder of ${files[0]}, not at doco-cd's working_dir`;
  const envFiles = isStringList(config.env_files) ? resolveAll('env_files', config.env_files) : [];
  // Compose reads `.env` anyway, and would require the file if it were listed.
  const hasEnvFiles = envFiles.some((path) => path !== join(folder, '.env'));
  const vars = asMap(config.environment);
  result.projects.push({
    name: isString(config.name) ? normaliseName(config.name) : compose.findProjectName(folder, files),
    ...destination,
    files,
    origin: 'doco-cd',
    ...(isStringList(config.profiles) ? { profiles: config.profiles } : {}),
    ...(hasEnvFiles ? { envFiles } : {}),
    ...(Object.keys(vars).length > 0 ? { vars } : {}),
    ...(config.timeout ? { timeout: `${config.timeout}s` } : {}),
    ...(suspended ? { suspended } : {}),
  });
}

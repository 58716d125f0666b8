// Converts SwarmCD's stacks.yaml into projects, and reports everything that has no equivalent.
import { asMap } from '../json.ts';
import type { Place } from '../spec/diagnostic.ts';
import { basename, dirname, join, resolvePath } from '../spec/repository-path.ts';
import { type Parsed, type Path, parseDocuments } from '../spec/yaml.ts';
import { getUrlTail } from './checkout.ts';
import type { ComposeFiles } from './compose-files.ts';
import { isExample } from './path-names.ts';
import { chooseBranch, DEFAULT_BRANCHES, type ImportedProjects } from './project.ts';
import { isEncrypted } from './variables.ts';

interface Entry {
  readonly name: string;
  readonly fields: Readonly<Record<string, unknown>>;
  readonly place: (...path: Path) => Place;
  /** The URL in repos.yaml, which is often not committed. It may contain credentials, so it is never printed. */
  readonly url: unknown;
}

const STRING_FIELDS = ['repo', 'branch', 'compose_file', 'values_file'];
const KNOWN_FIELDS = [...STRING_FIELDS, 'sops_files', 'sops_secrets_discovery'];
const VALUE_ACTION = /\{\{-?\s*\.Values\.([\w.]+)\s*-?\}\}/g;

/** SwarmCD's paths start at the repository root, even with a leading slash. */
const toRepositoryPath = (path: unknown): string => resolvePath('', String(path).replace(/^\/+/, '')) ?? '';

export function importSwarmCd(compose: ComposeFiles): ImportedProjects {
  return new SwarmCdImporter(compose).run();
}

class SwarmCdImporter {
  readonly #compose: ComposeFiles;
  readonly #result: ImportedProjects = { projects: [], unsupported: [], errors: [] };

  constructor(compose: ComposeFiles) {
    this.#compose = compose;
  }

  run(): ImportedProjects {
    const folders = [...this.#compose.paths]
      .filter((path) => /^(?:stacks|config)\.ya?ml$/.test(basename(path)) && !isExample(path))
      .filter((path) => /\bcompose_file["']? *:/.test(this.#compose.readText(path)))
      .map(dirname);
    const entries = [...new Set(folders)]
      .flatMap((folder) => this.#readEntries(folder))
      .filter((entry) => this.#checkFields(entry) && this.#isInRepository(entry));
    const followed = chooseBranch(entries.map(({ fields }) => String(fields.branch ?? '')));
    for (const entry of entries) this.#addProject(entry, followed);
    return this.#result;
  }

  #report(place: Place, field: string | null, help: string): false {
    this.#result.unsupported.push({ tool: 'SwarmCD', place, field, help });
    return false;
  }

  #parse(folder: string, stem: string): Parsed | undefined {
    const file = [`${stem}.yaml`, `${stem}.yml`]
      .map((name) => join(folder, name))
      .find((path) => this.#compose.checkout.exists(path));
    if (file === undefined) return undefined;
    const text = this.#compose.readText(file);
    const { parsed, diagnostics } = parseDocuments(file, text);
    if (text.includes('compose_file')) this.#result.errors.push(...diagnostics);
    return parsed[0];
  }

  /** `stacks` and `repos` in config.yaml take the place of their files. */
  #readEntries(folder: string): readonly Entry[] {
    const config = this.#parse(folder, 'config');
    const settings = asMap(config?.value);
    const repos = asMap(settings.repos ?? this.#parse(folder, 'repos')?.value);
    const [document, prefix] = settings.stacks ? [config, ['stacks']] : [this.#parse(folder, 'stacks'), []];
    const stacks = Object.entries(asMap(settings.stacks ?? document?.value));
    if (!document || !stacks.some(([, fields]) => asMap(fields).compose_file && asMap(fields).repo)) return [];
    if (config && settings.update_interval !== undefined)
      this.#report(
        config.place(['update_interval'], 'key'),
        'update_interval',
        'set the poll interval in windlass.yaml',
      );
    if (config && settings.auto_rotate === false)
      this.#report(config.place(['auto_rotate'], 'key'), 'auto_rotate', 'Windlass always rotates configs and secrets');
    return stacks.map(([name, fields]) => ({
      // SwarmCD reads all keys in lower case.
      name: name.toLowerCase(),
      fields: asMap(fields),
      place: (...path) => document.place([...prefix, name, ...path], 'key'),
      url: asMap(
        Object.entries(repos).find(([repo]) => repo.toLowerCase() === String(asMap(fields).repo).toLowerCase())?.[1],
      ).url,
    }));
  }

  #checkFields({ name, fields, place }: Entry): boolean {
    const { errors } = this.#result;
    const count = errors.length;
    const refuse = (where: Place, summary: string): void => {
      errors.push({ severity: 'error', code: 'SPEC_INVALID', summary, place: where });
    };
    if (!fields.compose_file) refuse(place(), `the stack ${name} has no \`compose_file\``);
    for (const [field, value] of Object.entries(fields)) {
      if (value === null) continue;
      if (!KNOWN_FIELDS.includes(field)) this.#report(place(field), field, 'Windlass has no such setting');
      else if (STRING_FIELDS.includes(field) && typeof value === 'object')
        refuse(place(field), `\`${field}\` must be a string`);
    }
    return errors.length === count;
  }

  #isInRepository({ fields, place, url }: Entry): boolean {
    const { originUrl } = this.#compose.checkout;
    if (typeof url === 'string' && originUrl?.includes(':') && getUrlTail(url, 2) !== getUrlTail(originUrl, 2))
      return this.#report(place('repo'), 'repo', 'the stack is in another repository and was not imported');
    if (this.#compose.paths.has(toRepositoryPath(fields.compose_file))) return true;
    const help = `git does not track ${fields.compose_file} here, so the stack was not imported`;
    return this.#report(place('compose_file'), 'compose_file', help);
  }

  #addProject(entry: Entry, followedBranch: string): void {
    const { name, fields, place } = entry;
    const file = toRepositoryPath(fields.compose_file);
    const branch = String(fields.branch ?? followedBranch);
    if (branch !== followedBranch)
      this.#report(place('branch'), 'branch', `all stacks follow one ref; ${branch} needs a fleet of its own`);
    else if (fields.branch && !DEFAULT_BRANCHES.includes(branch))
      this.#report(place('branch'), 'branch', `all stacks follow one ref; choose it with --ref ${branch}`);
    this.#checkSopsFiles(entry);
    const isTemplate = Boolean(fields.values_file) && this.#compose.readText(file).includes('{{');
    const vars = isTemplate ? this.#convertValues(entry, file) : {};
    const suspended = [
      ...(isTemplate ? [`${file} is a Go template, which Windlass does not render`] : []),
      ...(branch === followedBranch ? [] : [`SwarmCD deploys it from the branch ${branch}`]),
    ].join('; ');
    this.#result.projects.push({
      name,
      folder: dirname(file),
      files: [file],
      origin: 'swarm-cd',
      swarmSign: 'SwarmCD deploys it',
      ...(Object.keys(vars).length > 0 ? { vars } : {}),
      ...(suspended ? { suspended } : {}),
    });
  }

  /** Windlass recognises SOPS files by their content, so the list itself is not needed. */
  #checkSopsFiles({ fields, place }: Entry): void {
    for (const path of [fields.sops_files ?? []].flat().map(toRepositoryPath)) {
      const text = this.#compose.paths.has(path) ? this.#compose.readText(path) : '';
      if (isEncrypted(text) && !/\bage1[a-z0-9]{50}/.test(text))
        this.#report(
          place('sops_files'),
          'sops_files',
          `${path} has no age recipient; add one with \`sops updatekeys\``,
        );
    }
  }

  /** Returns a variable for each plain `{{ .Values.KEY }}`, and reports the edits that the template needs. */
  #convertValues({ fields, place }: Entry, file: string): Readonly<Record<string, unknown>> {
    const valuesFile = toRepositoryPath(fields.values_file);
    // The values are copied into a committed file, so they must be committed already.
    const [values] = this.#compose.paths.has(valuesFile) ? this.#compose.parse(valuesFile).documents : [];
    const keys = new Map<string, string>();
    const vars: Record<string, unknown> = {};
    const rest = this.#compose.readText(file).replace(VALUE_ACTION, (action, key: string) => {
      const value = key.split('.').reduce<unknown>((parent, part) => asMap(parent)[part], values);
      const variable = key
        .replace(/([a-z0-9])([A-Z])/g, '$1_$2')
        .replaceAll('.', '_')
        .toUpperCase();
      const isUsable = value !== undefined && typeof value !== 'object' && !isEncrypted(String(value));
      if (!isUsable || !/^[A-Z_]\w{0,62}$/.test(variable) || (keys.get(variable) ?? key) !== key) return action;
      keys.set(variable, key);
      vars[variable] = value;
      return '';
    });
    const report = (help: string): false => this.#report(place('values_file'), 'values_file', help);
    for (const [variable, key] of keys) report(`in ${file}, replace {{ .Values.${key} }} with \${${variable}}`);
    if (rest.includes('{{')) report(`${file} has template actions without an equivalent; write out their result`);
    return vars;
  }
}

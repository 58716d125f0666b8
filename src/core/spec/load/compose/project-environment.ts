// The variables of one Compose project. They are evaluated without Compose, because every command loads all projects.

import { FAULTS } from '../../../fault.ts';
import { evaluateEnvFile, interpolate, type Lookup, readEnvFile, withoutUnset } from '../../../render/interpolation.ts';
import type { Place } from '../../diagnostic.ts';
import { detectEncryption } from '../../encrypted-file.ts';
import type { Text } from '../../loaded.ts';
import { isIndirect } from '../../validate/app-vars.ts';
import type { Reading } from '../batch-reads.ts';
import { isMissing, unreadableFileDiagnostic, wholeFile } from '../diagnostics.ts';
import type { ProjectFiles } from './project-files.ts';

/** Replaces a secret reference: the loader resolves no secrets, and names and paths are public. */
const SECRET_PLACEHOLDER = '<windlass-secret>';
/** Variables that repeat each other grow exponentially, and the files may come from a pull request. */
const MAX_EXPANDED_BYTES = 4 * 1024 * 1024;

export interface EnvFile {
  readonly path: string;
  readonly text: string;
  readonly values: Readonly<Record<string, string>>;
  readonly isTracked: boolean;
  readonly isEncrypted: boolean;
}

/** `place` is set if the error is in an env file, and not in the value that needs that file. */
type Failure = Exclude<Text, string> & { readonly place?: Place };

/** The line is not quoted, because it may hold a secret. */
const describeInvalidLine = ({ path, isTracked }: EnvFile, line: number): Failure => ({
  refused: 'failed',
  code: 'COMPOSE_INVALID',
  message: `Docker Compose cannot read line ${line}${isTracked ? '' : ' of this file, which is on the host and not in git'}`,
  help: 'correct that line; `docker compose config` in a checkout with the file shows what is wrong',
  place: { file: path, line, column: 1 },
});

export class ProjectEnvironment {
  /** Later files win. */
  readonly envFiles: EnvFile[] = [];
  /** False once a value could not be determined. */
  isCertain = true;
  readonly #files: ProjectFiles;
  readonly #vars: Readonly<Record<string, string>>;

  constructor(files: ProjectFiles, vars: Readonly<Record<string, unknown>>) {
    this.#files = files;
    this.#vars = Object.fromEntries(
      Object.entries(vars)
        .filter(([, value]) => typeof value !== 'object')
        .map(([name, value]) => [name, isIndirect(value) ? SECRET_PLACEHOLDER : String(value)]),
    );
  }

  /** Reads an env file. Unless `requiredBy` is given, it may be absent. */
  *readFile(path: string, requiredBy?: Place): Reading<EnvFile[]> {
    const { text, isTracked } = yield* this.#files.read(path, requiredBy ?? wholeFile(path));
    if (typeof text === 'string') {
      const isEncrypted = detectEncryption(path, Buffer.from(text))?.startsWith('sops') ?? false;
      return [{ path, text, values: readEnvFile(text), isTracked, isEncrypted }];
    }
    if (!requiredBy && (text.refused === 'missing' || text.refused === 'not-a-file')) return [];
    if (isMissing(text) && this.#files.isOverlayOnNode && !path.startsWith('/'))
      return [{ path, text: '', values: {}, isTracked, isEncrypted: false }];
    this.isCertain = false;
    this.#files.diagnostics.push(
      requiredBy && isMissing(text)
        ? {
            severity: 'error',
            code: 'REFERENCE_MISSING',
            summary: `\`envFiles\` names ${path}, which does not exist`,
            help: 'correct the path, commit the file, or put it into the overlay',
            place: requiredBy,
          }
        : unreadableFileDiagnostic(path, text),
    );
    return [];
  }

  /** The env file that provides a variable; undefined if it is unset or comes from `vars`. */
  findSource(name: string): EnvFile | undefined {
    if (Object.hasOwn(this.#vars, name)) return undefined;
    // SOPS leaves the keys of a dotenv file readable, but not those of a file that it encrypted as a whole.
    return this.envFiles.findLast(
      ({ values, isEncrypted }) => name in values || (isEncrypted && !('sops_mac' in values)),
    );
  }

  /** The value of one of Compose's own settings, such as COMPOSE_FILE; '' if it is unset. */
  *readSetting(name: string, place: Place): Reading<string> {
    const source = this.findSource(name);
    let value = this.#vars[name] ?? '';
    if (source) {
      const text = yield* this.#decrypt(source);
      if (typeof text !== 'string') return this.#fail(wholeFile(source.path), text);
      const written = readEnvFile(text)[name];
      if (written === undefined || /[$\\]/.test(written))
        return yield* this.require(`\${${name}:-}`, wholeFile(source.path));
      value = written;
    }
    return this.#rejectSecret(value, name, place);
  }

  /** Interpolates a value that the project cannot be loaded without. A failure is reported and gives ''. */
  *require(template: string, place: Place): Reading<string> {
    if (!template.includes('$')) return template;
    const result = yield* this.interpolate([template]);
    return Array.isArray(result) ? this.#rejectSecret(result[0] ?? '', template, place) : this.#fail(place, result);
  }

  /** `defaults` have the lowest precedence and `overrides` the highest. */
  *interpolate(
    templates: readonly string[],
    defaults: readonly EnvFile[] = [],
    overrides: Readonly<Record<string, string>> = {},
  ): Reading<string[] | Failure> {
    // The home folder is the host's, and `~` stands for it in a path.
    const vars = new Map(Object.entries({ ...this.#vars, ...overrides, HOME: '~' }));
    const values = new Map<string, string>();
    let problem: string | undefined;
    let invalid: Failure | undefined;
    let expandedBytes = 0;
    const lookup: Lookup = (name) => {
      const value = vars.get(name) ?? values.get(name);
      expandedBytes += value?.length ?? 0;
      if (expandedBytes > MAX_EXPANDED_BYTES) problem ??= 'the variables expand to more than 4 MiB';
      return problem === undefined ? value : '';
    };
    for (const file of [...defaults, ...this.envFiles]) {
      const text = yield* this.#decrypt(file);
      if (typeof text !== 'string') return text;
      const onError = (offset: number): void => {
        if (problem === undefined) invalid ??= describeInvalidLine(file, text.slice(0, offset).split('\n').length);
      };
      evaluateEnvFile(text, lookup, { values, onError });
    }
    const results = templates.map((template) => interpolate(template, lookup, (reason) => (problem ??= reason)));
    if (invalid) return invalid;
    if (problem === undefined) return results.map(withoutUnset);
    return { refused: 'failed', code: 'COMPOSE_INVALID', message: problem, help: FAULTS.COMPOSE_INVALID.help };
  }

  /**
   * Whether interpolation can put `..` into a path with variables. If not, the path stays below the folder that is
   * written before its first variable, or is a host path.
   */
  *mayLeadUpwards(template: string, defaults: readonly EnvFile[]): Reading<boolean> {
    const sources = [this.#vars];
    for (const file of [...defaults, ...this.envFiles]) {
      const text = yield* this.#decrypt(file);
      if (typeof text === 'string') sources.push(readEnvFile(text));
    }
    const texts = new Set([template.slice(template.indexOf('$'))]);
    for (const text of texts) {
      if (text.includes('..')) return true;
      for (const [, name = ''] of text.matchAll(/\$\{?(\w+)/g))
        for (const source of sources) if (Object.hasOwn(source, name)) texts.add(source[name] ?? '');
    }
    return false;
  }

  *#decrypt({ path, text, isEncrypted }: EnvFile): Reading<Text> {
    return isEncrypted ? yield* this.#files.ask({ kind: 'decrypt', path, text }) : text;
  }

  #rejectSecret(value: string, subject: string, place: Place): string {
    if (!value.includes(SECRET_PLACEHOLDER)) return value;
    return this.#fail(place, {
      refused: 'failed',
      code: 'VAR_INVALID',
      message: `${subject} cannot take its value from a secret reference`,
      help: 'use a plain value: project names, files and profiles appear in plans and labels',
    });
  }

  #fail(neededAt: Place, failure: Failure): string {
    const { place = neededAt } = failure;
    if (this.isCertain) this.#files.diagnostics.push({ ...unreadableFileDiagnostic(place.file, failure), place });
    this.isCertain = false;
    return '';
  }
}

// Works out which files can affect the result of a test file, and digests them. In doubt, a file counts.
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync, readlinkSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** What the tools write. */
const GENERATED = /^(?:\.git|\.vitest|\.windlass|coverage|dist|node_modules|[^/]*\.(?:log|tgz))$/;

/** These only decide where and in which order the tests run. */
const SCHEDULING = ['.ci', '.github', 'scripts/test/vitest-order.ts', 'scripts/test/release/times.json'];

/** The variables that the runner sets for each run. Any other with this prefix may change what a test does. */
const OWN_VARIABLES = /^WINDLASS_(?:TEST_BUILDS|TEST_BUNDLE|TEST_REPORTS|NPM_CA_CERTS)$/;

/** A comment may point to any file, but makes no test depend on it. */
const COMMENT_LINE = /^ *(?:\/\/.*|\/\*\*(?:.*\*\/)?|\* .*)$/gm;

const isCode = (path: string): boolean => /^(?:test|scripts|bench)\/.*\.(?:tsx?|mjs)$/.test(path);
const isTestCode = (path: string): boolean => path.startsWith('test/') && isCode(path);
const isPage = (path: string): boolean => /^(?:docs\/.*|[^/]*)\.md$/.test(path);

const digest = (...parts: readonly (string | Buffer)[]): string =>
  parts.reduce((hash, part) => hash.update(part).update('\0'), createHash('sha256')).digest('hex');

/**
 * A snapshot of the working tree. Code in test/ counts only for the test files that name it, directly or through other
 * code, and the manual only for those that mention Markdown. Everything else counts for all.
 */
export class Inputs {
  readonly #root: string;
  readonly #includesTimes: boolean;
  readonly #digests = new Map<string, string>();
  readonly #code = new Map<string, string>();
  readonly #common: string;
  readonly #pages: string;

  /** With `includesTimes`, a file also differs after an edit that was taken back. */
  constructor(root: string, { env = process.env, includesTimes = false } = {}) {
    this.#root = root;
    this.#includesTimes = includesTimes;
    this.#readFolder('');
    const paths = [...this.#digests.keys()];
    const variables = Object.keys(env).filter((name) => /^WINDLASS(?:_|$)/.test(name) && !OWN_VARIABLES.test(name));
    this.#common = digest(
      this.#digestAll(paths.filter((path) => !isTestCode(path) && !isPage(path))),
      ...variables.sort().map((name) => `${name}=${env[name]}`),
    );
    this.#pages = this.#digestAll(paths.filter(isPage));
  }

  /** `file` is relative to the root. */
  digestTest(file: string): string {
    const code = this.listCode(file);
    const readsPages = code.some((path) => /\.md\b/.test(this.#code.get(path) ?? ''));
    return digest(this.#common, this.#digestAll(code), readsPages ? this.#pages : '');
  }

  /** Lists the test file and the code that it names. Tests also start files as programs, so any mention counts. */
  listCode(file: string): readonly string[] {
    const found = new Set([file]);
    for (const path of found)
      for (const mention of new Set(this.#code.get(path)?.match(/[\w./-]+\.(?:tsx?|mjs)\b/g))) {
        const imported = join(dirname(path), mention);
        // Any other mention may start from some other folder, so all files whose paths end like it count.
        const isImport = mention.startsWith('.') && this.#digests.has(imported);
        const tail = `/${isImport ? imported : mention.replace(/^(?:.*\.\/|\/)/, '')}`;
        for (const other of this.#code.keys()) if (`/${other}`.endsWith(tail)) found.add(other);
      }
    return [...found];
  }

  #digestAll(paths: readonly string[]): string {
    return digest(...paths.toSorted().map((path) => `${path} ${this.#digests.get(path)}`));
  }

  #readFolder(folder: string): void {
    for (const entry of readdirSync(join(this.#root, folder), { withFileTypes: true })) {
      const path = join(folder, entry.name);
      const absolute = join(this.#root, path);
      if (GENERATED.test(path) || SCHEDULING.includes(path)) continue;
      if (entry.isDirectory()) this.#readFolder(path);
      if (entry.isSymbolicLink()) this.#digests.set(path, digest('link', readlinkSync(absolute)));
      if (!entry.isFile()) continue;
      const content = readFileSync(absolute);
      const { mode, mtimeMs } = statSync(absolute);
      this.#digests.set(path, digest(`${mode & 0o100} ${this.#includesTimes && mtimeMs}`, content));
      if (isCode(path)) this.#code.set(path, content.toString().replace(COMMENT_LINE, ''));
    }
  }
}

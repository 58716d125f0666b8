// Lets Compose parse or interpolate text for the loader. The text is wrapped in an extension field of an empty project, so
// Compose neither validates it nor follows its references.
import { createHash } from 'node:crypto';
import { Fault } from '../../core/fault.ts';
import type { Query } from '../../core/spec/loaded.ts';
import type { Dependencies } from '../dependencies.ts';

export type ComposeQuery = Extract<Query, { kind: 'parse' | 'interpolate' }>;

const MAX_CACHED_ANSWERS = 2_000;
const SETTING_PREFIX = 'WINDLASS_SETTING_';

/** Compose would act on these variables, and overwrite the project name, instead of only substituting them. */
const renameSettings = (text: string): string =>
  text.replace(/\bCOMPOSE_(?:PROJECT_NAME|FILE|PROFILES|PATH_SEPARATOR)\b/g, `${SETTING_PREFIX}$&`);

export class ComposeQueries {
  readonly #deps: Dependencies;
  readonly #answers = new Map<string, string | Fault>();

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** Returns a JSON array. Throws COMPOSE_INVALID if Compose rejects the input. */
  async answer(query: ComposeQuery): Promise<string> {
    const key = createHash('sha256').update(JSON.stringify(query)).digest('hex');
    const answer = this.#answers.get(key) ?? (await this.#run(query));
    if (this.#answers.size >= MAX_CACHED_ANSWERS) this.#answers.clear();
    this.#answers.set(key, answer);
    if (answer instanceof Fault) throw answer;
    return answer;
  }

  /** A rejection is returned, because it can be cached. Transient failures are thrown. */
  async #run(query: ComposeQuery): Promise<string | Fault> {
    const { files, engine } = this.#deps;
    const scratch = await files.scratch();
    const { directory } = scratch;
    try {
      let environment: Record<string, string> = {};
      if (query.kind === 'interpolate') {
        const dotenv = Buffer.from(renameSettings(query.dotenv));
        const oid = createHash('sha1').update(`blob ${dotenv.length}\0`).update(dotenv).digest('hex');
        await files.materialize({
          directory,
          files: [{ path: '.env', mode: '100644', oid }],
          before: {},
          read: async () => dotenv,
        });
        environment = Object.fromEntries(
          Object.entries(query.vars).map(([name, value]) => [renameSettings(name), value]),
        );
      }
      const text =
        query.kind === 'parse'
          ? wrapDocuments(query.text)
          : JSON.stringify({ services: {}, 'x-values': query.templates.map(renameSettings) });
      const output = await engine.resolve({
        project: 'windlass',
        directory,
        files: [],
        text,
        profiles: [],
        environment,
      });
      const values = (JSON.parse(output) as Record<string, unknown>)['x-values'];
      if (!Array.isArray(values))
        throw new Fault('COMPOSE_FAILED', 'Docker Compose dropped an extension field from its output');
      return JSON.stringify(values.filter((value) => value !== null)).replaceAll('$$', '$');
    } catch (error) {
      if (!(error instanceof Fault && error.code === 'COMPOSE_INVALID')) throw error;
      // Compose quotes the line of an env file that it cannot read, and that line may hold a secret.
      const message = error.message.includes('.env')
        ? "Docker Compose cannot read the project's env files; run `docker compose config` in a checkout to see the line"
        : error.message.replaceAll(SETTING_PREFIX, '').replace(/ x-values\S*:/, ':');
      return new Fault('COMPOSE_INVALID', message);
    } finally {
      await scratch.dispose();
    }
  }
}

/** Makes each YAML document an item of a list, with interpolation escaped. */
function wrapDocuments(text: string): string {
  const lines = text.replaceAll('$', '$$$$').split(/\r\n|[\r\n\u0085\u2028\u2029]/);
  const items = lines.map((line) => (/^(?:---|\.\.\.)(?:\s|$)/.test(line) ? `-${line.slice(3)}` : `  ${line}`));
  return ['services: {}', 'x-values:', '-', ...items].join('\n');
}

// Lets Compose parse YAML that our parser rejects. The text is wrapped in an extension field of an empty project, so
// Compose neither validates it nor follows its references.
import { createHash } from 'node:crypto';
import { Fault } from '../../core/fault.ts';
import type { Dependencies } from '../dependencies.ts';

const MAX_CACHED_ANSWERS = 2_000;

export class ComposeQueries {
  readonly #deps: Dependencies;
  readonly #answers = new Map<string, string | Fault>();

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** Returns the documents as a JSON array. Throws COMPOSE_INVALID if Compose rejects the input. */
  async parse(text: string): Promise<string> {
    const key = createHash('sha256').update(text).digest('hex');
    const answer = this.#answers.get(key) ?? (await this.#run(text));
    if (this.#answers.size >= MAX_CACHED_ANSWERS) this.#answers.clear();
    this.#answers.set(key, answer);
    if (answer instanceof Fault) throw answer;
    return answer;
  }

  /** Runs Compose on the text. COMPOSE_INVALID is returned, so that it can be cached. Transient failures are thrown. */
  async #run(text: string): Promise<string | Fault> {
    const { files, engine } = this.#deps;
    const scratch = await files.scratch();
    const { directory } = scratch;
    try {
      const output = await engine.resolve({
        project: 'windlass',
        directory,
        files: [],
        text: wrapDocuments(text),
        profiles: [],
        environment: {},
      });
      const values = (JSON.parse(output) as Record<string, unknown>)['x-values'];
      if (!Array.isArray(values))
        throw new Fault('COMPOSE_FAILED', 'Docker Compose dropped an extension field from its output');
      return JSON.stringify(values.filter((value) => value !== null)).replaceAll('$$', '$');
    } catch (error) {
      if (!(error instanceof Fault && error.code === 'COMPOSE_INVALID')) throw error;
      return new Fault('COMPOSE_INVALID', error.message.replace(/ x-values\S*:/, ':'));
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

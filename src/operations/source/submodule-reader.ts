// Fetches the submodules that the loader asks for. Only the fleet's snapshot contains their files, so requests and policies,
// which are read from the source itself, can never come from one.
import { Fault, ignoreCodes } from '../../core/fault.ts';
import type { Text } from '../../core/spec/loaded.ts';
import { MAX_TEXT_BYTES } from '../../core/spec/yaml.ts';
import { type Listing, listEntriesAt, MAX_LISTING_ENTRIES } from '../../core/state/listing.ts';
import { parseGitmodules } from '../../core/submodules/gitmodules.ts';
import { graftSubmodules } from '../../core/submodules/graft.ts';
import type { Source } from '../../ports/source.ts';
import type { Dependencies } from '../dependencies.ts';

const MAX_SUBMODULES = 100;

const countEntries = ({ entries, trees }: Listing): number => entries.length + trees.size;
const refuse = (reason: string, cure: string): Fault => new Fault('TREE_REFUSED', reason, { data: { cure } });

/** Returns the URLs by path. */
export async function readSubmoduleUrls(source: Source, listing: Listing): Promise<ReadonlyMap<string, string>> {
  const file = listEntriesAt(listing, '.gitmodules').find(({ mode }) => mode.startsWith('100'));
  const bytes = file && (await source.blob(file.oid, MAX_TEXT_BYTES).catch(ignoreCodes('GIT_TOO_LARGE')));
  return parseGitmodules(bytes ? Buffer.from(bytes).toString() : '');
}

export class SubmoduleReader {
  readonly #deps: Dependencies;
  readonly #own: Listing;
  readonly #waitMs: number | undefined;
  readonly #answers = new Map<string, Promise<Text>>();
  readonly #fetched = new Map<string, Listing>();
  #listing: Listing | null;
  #urls: ReadonlyMap<string, string> | undefined;

  constructor(deps: Dependencies, own: Listing, waitMs: number | undefined) {
    this.#deps = deps;
    this.#own = own;
    this.#listing = own;
    this.#waitMs = waitMs;
  }

  /**
   * The commit's files, with the submodules that were fetched so far. The object changes only when another one is
   * fetched.
   */
  get listing(): Listing {
    this.#listing ??= graftSubmodules(this.#own, this.#fetched);
    return this.#listing;
  }

  read(path: string): Promise<Text> {
    const answer = this.#answers.get(path) ?? this.#fetch(path);
    this.#answers.set(path, answer);
    return answer;
  }

  /** Fetches the failed submodules again. Returns false if one has arrived by now, or fails for another reason. */
  async isCurrent(): Promise<boolean> {
    const checks = [...this.#answers].map(
      async ([path, answer]) =>
        (await answer) === '' || JSON.stringify(await answer) === JSON.stringify(await this.#fetch(path)),
    );
    return (await Promise.all(checks)).every(Boolean);
  }

  async #fetch(path: string): Promise<Text> {
    try {
      const listing = await this.#list(path);
      const all = [this.#own, ...this.#fetched.values(), listing];
      if (all.reduce((sum, part) => sum + countEntries(part), 0) > MAX_LISTING_ENTRIES)
        throw refuse(`with it, the commit has more than ${MAX_LISTING_ENTRIES} files`, 'deploy a built image instead');
      this.#fetched.set(path, listing);
      this.#listing = null;
      return '';
    } catch (error) {
      if (!(error instanceof Fault)) throw error;
      const message = this.#deps.redact(`cannot use the submodule ${path}: ${error.message}`);
      const keepsCode = ['TREE_REFUSED', 'NOT_PREVIEWED', 'SUBMODULE_PENDING'].includes(error.code);
      const { code, help } = keepsCode ? error : new Fault('SUBMODULE_UNAVAILABLE', message);
      return { refused: 'failed', code, message, help: String(error.data['cure'] ?? help) };
    }
  }

  async #list(path: string): Promise<Listing> {
    const { source } = this.#deps;
    const [entry] = listEntriesAt(this.#own, path);
    if (!entry) throw refuse('it is inside another submodule', 'add it to the fleet as a submodule of its own');
    if ([...this.#answers.keys(), path].indexOf(path) >= MAX_SUBMODULES)
      throw refuse(`the stacks use more than ${MAX_SUBMODULES} submodules`, 'deploy a built image instead');
    this.#urls ??= await readSubmoduleUrls(source, this.#own);
    const url = this.#urls.get(path);
    if (url === undefined) throw refuse('.gitmodules has no URL for it', 'add it with `git submodule add URL PATH`');
    const listing = await source.submodule({ path, url, commit: entry.oid }, this.#waitMs);
    if (!listing) throw refuse('this source has no submodules', 'copy the files into the repository');
    return listing;
  }
}

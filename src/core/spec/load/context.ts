// The state that all steps of one load share, and cached access to Windlass's own documents.

import { mapValues } from '../../json.ts';
import { getProjectName } from '../../state/stack-id.ts';
import type { Diagnostic, Place } from '../diagnostic.ts';
import type { Kind } from '../kinds/registry.ts';
import type { LoadInput, Text } from '../loaded.ts';
import { toStoreRef } from '../ref.ts';
import { type Checked, checkText } from '../validate/check-document.ts';
import { findRetypedScalars, type Path } from '../yaml.ts';
import { type Reading, readText } from './batch-reads.ts';
import { checkNotEncrypted, unreadableFileDiagnostic, wholeFile } from './diagnostics.ts';
import { Tree } from './tree.ts';

/** Parsed parts of earlier commits, keyed by what they were parsed from. A Map will do. */
export interface LoadCache {
  get(key: string): unknown;
  set(key: string, value: unknown): unknown;
  delete(key: string): unknown;
  keys(): Iterable<string>;
}

export interface Document<K extends Kind> extends Checked<K> {
  readonly file: string;
  /** Null if the file could not be read. */
  readonly text: string | null;
  /** The stack's `vars`, with the source text for every value that YAML would change, such as `1.10`. */
  readonly writtenVars: Readonly<Record<string, unknown>>;
}

/** The `vars` of a stack, a node or the fleet. */
export interface Variables {
  readonly values: Readonly<Record<string, unknown>>;
  /** Like `values`, with the source text for every value that YAML would change, such as `1.10`. */
  readonly written: Readonly<Record<string, unknown>>;
  place(name: string): Place;
}

export class LoadContext {
  readonly input: LoadInput;
  /** The fleet's own files. Stacks, apps and requests are looked for only here. */
  readonly tree: Tree;
  /** Like `tree`, but with the files of submodules too. */
  readonly projectTree: Tree;
  /** The diagnostics that concern the whole fleet rather than one stack. */
  readonly diagnostics: Diagnostic[] = [];
  /** The files that are named like a Stack document, such as `stacks/NAME.yaml`, but turned out to be Compose files. */
  readonly composeFilesAtStackPaths = new Set<string>();
  fleet: Document<'Fleet'> | null = null;
  readonly #inheritedVars = new Map<string, readonly Variables[]>();
  readonly #cache: LoadCache;
  readonly #usedKeys = new Set<string>();
  #deployedNames: ReadonlySet<string> | undefined;

  constructor(input: LoadInput, cache: LoadCache) {
    this.input = input;
    this.projectTree = new Tree(input.listing);
    this.tree = input.listing.own ? new Tree(input.listing.own) : this.projectTree;
    this.#cache = cache;
  }

  isDeployed(name: string): boolean {
    this.#deployedNames ??= new Set(this.input.deployed?.map((stack) => stack.name));
    return this.#deployedNames.has(name);
  }

  /** Whether a project of this name is deployed on any node. */
  isProjectDeployed(name: string): boolean {
    return this.input.deployed?.some((stack) => getProjectName(stack.name) === name) ?? false;
  }

  /** The variables that fleet.yaml gives to the stacks of a node: the fleet's, then the node's. Later ones win. */
  listInheritedVars(node: string): readonly Variables[] {
    const { fleet } = this;
    if (!fleet?.value) return [];
    const known = this.#inheritedVars.get(node);
    if (known) return known;
    const path = ['nodes', node, 'vars'];
    const values = this.#withStoreRefs(fleet.value.nodes?.[node]?.vars ?? {});
    const inherited: Variables[] = [
      getVariables(fleet),
      {
        values,
        written: readWrittenVars(fleet.text ?? '', path, values),
        place: (name) => fleet.place([...path, name]),
      },
    ];
    this.#inheritedVars.set(node, inherited);
    return inherited;
  }

  /** The variables of a plain Compose project on a node. */
  mergeVars(node: string, document: Document<'Stack'> | null): Record<string, unknown> {
    return Object.assign({}, ...this.listInheritedVars(node).map(({ written }) => written), document?.writtenVars);
  }

  getCached<T>(key: string): T | undefined {
    this.#usedKeys.add(key);
    return this.#cache.get(key) as T | undefined;
  }

  /** Caches `value` unless one of its files could not be read, so that the next load tries that file again. */
  cacheIfReadable(key: string, value: unknown, diagnostics: readonly Diagnostic[]): void {
    if (!diagnostics.some(({ code }) => code === 'TEXT_UNREADABLE')) this.#cache.set(key, value);
  }

  /** Drops the entries that this load did not use, once they outnumber those that it did. */
  trimCache(): void {
    const stale = [...this.#cache.keys()].filter((key) => !this.#usedKeys.has(key));
    if (stale.length > this.#usedKeys.size + 100) for (const key of stale) this.#cache.delete(key);
  }

  *readDocument<K extends Kind>(kind: K, file: string): Reading<Document<K>> {
    const key = `document ${kind} ${file} ${this.projectTree.identity(file)}`;
    const cached = this.getCached<Document<K>>(key);
    if (cached) return cached;
    const text: Text = this.projectTree.entry(file)?.mode.startsWith('100')
      ? yield* readText(file)
      : { refused: 'not-a-file' };
    const unread = { file, text: null, writtenVars: {}, value: null, raw: null, place: () => wholeFile(file) };
    if (typeof text !== 'string') return { ...unread, diagnostics: [unreadableFileDiagnostic(file, text)] };
    const encrypted = checkNotEncrypted(file, text);
    if (encrypted) return { ...unread, diagnostics: [encrypted] };
    const checked = checkText(kind, file, text);
    const declared = (checked.value as { vars?: Record<string, unknown> } | null)?.vars;
    const vars = this.#withStoreRefs(declared ?? {});
    const value = declared && checked.value ? { ...checked.value, vars } : checked.value;
    const document = { ...checked, value, file, text, writtenVars: readWrittenVars(text, ['vars'], vars) };
    this.#cache.set(key, document);
    return document;
  }

  #withStoreRefs(vars: Variables['values']): Variables['values'] {
    return mapValues(vars, (value) => toStoreRef(value, this.input.secretSchemes) ?? value);
  }
}

export const getVariables = (document: Document<'Stack'> | Document<'Fleet'>): Variables => ({
  values: document.value?.vars ?? {},
  written: document.writtenVars,
  place: (name) => document.place(['vars', name]),
});

function readWrittenVars(text: string, path: Path, vars: Variables['values']): Variables['written'] {
  const typed = Object.keys(vars).filter((name) => ['number', 'boolean'].includes(typeof vars[name]));
  return typed.length === 0 ? vars : { ...vars, ...findRetypedScalars(text, path, typed) };
}

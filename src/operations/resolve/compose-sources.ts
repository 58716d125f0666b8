// The Compose files of a stack as they are written, to trace a key of Compose's output back to its position.
import type { ComposeProject } from '../../core/compose/project.ts';
import { asMap, getAt } from '../../core/json.ts';
import type { Place } from '../../core/spec/diagnostic.ts';
import type { Parsed, Path } from '../../core/spec/yaml.ts';

/** A map that Compose merges into the project at `mountPath`. It is at `path` in its document. */
interface Source {
  readonly document: Parsed;
  readonly path: Path;
  readonly mountPath: Path;
}

export class ComposeSources {
  /** The later sources override the earlier ones. */
  readonly #sources: Source[] = [];

  addDocument(document: Parsed): void {
    this.#sources.push({ document, path: [], mountPath: [] });
  }

  /** Records that `service` extends `parent` of the document. */
  addParent(service: string, document: Parsed, parent: string): void {
    this.#sources.unshift({ document, path: ['services', parent], mountPath: ['services', service] });
  }

  /** The value that the last file gives the key, before interpolation. */
  getWritten(path: Path): unknown {
    const found = this.#find(path);
    return found && getAt(found.document.value, found.path);
  }

  /**
   * The position of the key, or of its nearest written parent. Compose merges lists and expands port ranges, so an
   * item is found by its content if `project`, which is Compose's output, is given.
   */
  locate(path: Path, project?: ComposeProject): Place | undefined {
    const position = path.findIndex((key) => typeof key === 'number');
    if (project && position > 0) {
      const item = getAt(project, path.slice(0, position + 1));
      for (const { document, path: listPath } of this.#list(path.slice(0, position))) {
        const index = [getAt(document.value, listPath)].flat().findIndex((written) => isSameItem(written, item));
        if (index >= 0) return document.place([...listPath, index, ...path.slice(position + 1)], 'key');
      }
    }
    for (let length = path.length; length > 0; length--) {
      const found = this.#find(path.slice(0, length));
      if (found) return found.document.place(found.path, 'key');
    }
    return undefined;
  }

  #find(path: Path): Omit<Source, 'mountPath'> | undefined {
    return this.#list(path)[0];
  }

  /** Where the key is written, the last file first. */
  #list(path: Path): Omit<Source, 'mountPath'>[] {
    return this.#sources
      .filter(({ mountPath }) => mountPath.every((key, index) => path[index] === key))
      .map(({ document, path: base, mountPath }) => ({ document, path: [...base, ...path.slice(mountPath.length)] }))
      .filter((source) => getAt(source.document.value, source.path) !== undefined)
      .reverse();
  }
}

/** Ports and mounts are recognised by their target, in the short syntax too. */
function isSameItem(written: unknown, item: unknown): boolean {
  const { source = item, target, published = target } = asMap(item);
  if (target === undefined) return written === source;
  if (typeof written === 'object') return String(asMap(written).target) === String(target);
  const parts = String(written)
    .replace(/\/(?:tcp|udp|sctp)$/, '')
    .split(':');
  return [target, published].every((part) => parts.includes(String(part)));
}

// Recognises repositories with one folder per host, such as `hosts/NAME/STACK/`, and maps those folders to nodes.
import { isWithin } from '../paths.ts';
import { basename, dirname } from '../spec/repository-path.ts';
import { LOCAL_NODE } from '../state/placement.ts';
import { SHARED_FOLDER } from './path-names.ts';
import { type Project, toNodeName } from './project.ts';

const HOST_FOLDER = /^(?:hosts|servers|nodes|machines)\/[^/]+/;
/** `servers/minecraft/compose.yaml` and `nodes/bitcoin/compose.yaml` are usually applications, not hosts. */
const AMBIGUOUS_PARENTS = ['servers', 'nodes'];

export class NodeLayout {
  /** Host folder → node. */
  readonly #nodes = new Map<string, string>();
  readonly #sharedFolders = new Set<string>();

  /** `mapped` has the folders to which an existing fleet.yaml gives a node. */
  constructor(projects: readonly Project[], mapped: ReadonlyMap<string, string>) {
    const found = projects.flatMap(({ folder }) => {
      const host = HOST_FOLDER.exec(folder)?.[0];
      return host === undefined ? [] : [{ host, isNested: host !== folder }];
    });
    for (const { host } of found.sort((a, b) => (a.host < b.host ? -1 : 1))) {
      const parent = dirname(host);
      const hasNested = found.some((other) => other.isNested && dirname(other.host) === parent);
      if (AMBIGUOUS_PARENTS.includes(parent) && !hasNested) continue;
      // An engine or Komodo may know the host under another name than its folder has.
      const known = projects.flatMap(({ folder, node, origin }) =>
        node !== undefined && isWithin(folder, host) && origin !== 'stack' && origin !== 'doco-cd' ? node : [],
      );
      const node = mapped.get(host) ?? (new Set(known).size === 1 ? known[0] : undefined) ?? toNodeName(basename(host));
      if (node === '' || SHARED_FOLDER.test(basename(host))) this.#sharedFolders.add(host);
      else this.#nodes.set(host, node);
    }
  }

  /** The node that fleet.yaml gives to a stack that is declared in `folder`. */
  findNode(folder: string): string {
    return [...this.#nodes].find(([host]) => isWithin(folder, host))?.[1] ?? LOCAL_NODE;
  }

  findProjectNode({ node, document, folder }: Project): string {
    return node ?? this.findNode(document ? dirname(document) : folder);
  }

  /** A pattern covers the folders that have their node's name, so that a new host needs no change to fleet.yaml. */
  toFleetFields(): { nodeFolders?: string[]; nodes?: Record<string, { folders: string[] }> } {
    const patterns = new Set<string>();
    const nodes: Record<string, { folders: string[] }> = Object.create(null);
    for (const [host, node] of this.#nodes)
      if (basename(host) === node) patterns.add(`${dirname(host)}/*/`);
      else nodes[node] = { folders: [...(nodes[node]?.folders ?? []), `${host}/`] };
    const exclusions = [...this.#sharedFolders].filter((host) => patterns.has(`${dirname(host)}/*/`));
    return {
      ...(patterns.size > 0 ? { nodeFolders: [...patterns, ...exclusions.map((host) => `!${host}/`)] } : {}),
      ...(Object.keys(nodes).length > 0 ? { nodes: { ...nodes } } : {}),
    };
  }
}

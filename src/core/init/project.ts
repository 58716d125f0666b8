// What `windlass init` finds in a repository.
import { LOCAL_NODE } from '../state/placement.ts';
import { formatStackId } from '../state/stack-id.ts';

/** A Compose project. Paths start at the repository root. */
export interface Project {
  readonly name: string;
  readonly folder: string;
  readonly files: readonly string[];
  /** `default` means that a bare `docker compose` finds the files; `file` means that it needs `-f`. */
  readonly origin: 'stack' | 'doco-cd' | 'swarm-cd' | 'default' | 'file';
  /** Why it counts as a Swarm stack. Absent for a Compose project. */
  readonly swarmSign?: string;
  /** The Stack document that already declares the project. */
  readonly document?: string;
  /** Absent means `local`. */
  readonly node?: string;
  /** The Docker context that reaches the node. */
  readonly context?: string;
  readonly profiles?: readonly string[];
  readonly envFiles?: readonly string[];
  readonly vars?: Readonly<Record<string, unknown>>;
  readonly timeout?: string;
  /** Why the stack must not be deployed before the operator has reviewed it. */
  readonly suspended?: string;
}

export const getProjectId = ({ name, node = LOCAL_NODE }: Project): string => formatStackId(name, node);

/** Derives a node's name from a folder, Docker context or doco-cd target. Empty if that has no letter or digit. */
export function toNodeName(text: string): string {
  const name = text
    .toLowerCase()
    .replace(/[^a-z0-9_-]+/g, '-')
    .replace(/^[_-]+/, '')
    .slice(0, 63);
  return name === 'localhost' ? LOCAL_NODE : name;
}

export interface SkippedFile {
  readonly file: string;
  readonly reason:
    | 'included'
    | 'extended'
    | 'override'
    | 'fragment'
    | 'shadowed'
    | 'example'
    | 'development'
    | 'destroyed'
    | 'untracked'
    | 'submodule'
    | 'unreadable';
  /** The file that includes, extends, shadows or destroys this one, or that this one overrides. */
  readonly related?: string;
}

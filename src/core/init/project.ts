// What `windlass init` finds in a repository.
import type { Diagnostic, Place } from '../spec/diagnostic.ts';
import { LOCAL_NODE } from '../state/placement.ts';
import { formatStackId } from '../state/stack-id.ts';

/** A Compose project. Paths start at the repository root. */
export interface Project {
  readonly name: string;
  readonly folder: string;
  readonly files: readonly string[];
  /**
   * `default` means that a bare `docker compose` finds the files, `file` that it needs `-f`, and `engine` that only the
   * project's containers show it.
   */
  readonly origin: 'stack' | 'doco-cd' | 'swarm-cd' | 'komodo' | 'default' | 'file' | 'engine';
  /** Its containers or Swarm services exist. */
  readonly isOnEngine?: true;
  /** `resource` is the stack's name in Komodo, and `after` names the stacks that Komodo deploys before it. */
  readonly resource?: string;
  readonly after?: readonly string[];
  readonly dependsOn?: readonly string[];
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
  readonly replicas?: Readonly<Record<string, unknown>>;
  readonly timeout?: string;
  /** Why the stack must not be deployed before the operator has reviewed it. */
  readonly suspended?: string;
}

export const getProjectId = ({ name, node = LOCAL_NODE }: Project): string => formatStackId(name, node);

/**
 * Whether the project was found by its Compose files alone, and not through a Stack document, another tool or an
 * engine.
 */
export const isDiscovered = ({ origin }: Project): boolean => origin === 'default' || origin === 'file';

export const DEFAULT_BRANCHES: readonly string[] = ['main', 'master'];

/** The branch that the fleet follows, among those from which another tool deploys. */
export function chooseBranch(branches: readonly string[]): string {
  const count = (branch: string): number => branches.filter((other) => other === branch).length;
  const preferred = branches.some((branch) => DEFAULT_BRANCHES.includes(branch))
    ? branches.filter((branch) => DEFAULT_BRANCHES.includes(branch))
    : branches;
  return preferred.toSorted((a, b) => count(b) - count(a))[0] ?? 'main';
}

/** Derives a node's name from a folder, a Docker context, or another tool's name for a host. Empty if that has no letter or digit. */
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
    | 'add-on'
    | 'retired'
    | 'shadowed'
    | 'example'
    | 'development'
    | 'destroyed'
    | 'untracked'
    | 'submodule'
    | 'unreadable';
  /** The file that includes, extends, shadows or destroys this one, or that this one overrides or adds to. */
  readonly related?: string;
}

export interface FoundProjects {
  readonly projects: readonly Project[];
  readonly skipped: readonly SkippedFile[];
}

export interface UnsupportedField {
  /** Absent for doco-cd. */
  readonly tool?: 'SwarmCD' | 'Komodo';
  readonly place: Place;
  /** Null when the whole file or document is not imported. */
  readonly field: string | null;
  readonly help: string;
}

/** The result of reading another tool's configuration. */
export interface ImportedProjects {
  readonly projects: Project[];
  readonly unsupported: UnsupportedField[];
  readonly errors: Diagnostic[];
}

/** Something that the operator has to check before the stack is deployed. */
export interface Note {
  readonly stack: string;
  readonly text: string;
}

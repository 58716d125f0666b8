// What `windlass init` finds in a repository.

/** A Compose project. Paths start at the repository root. */
export interface Project {
  readonly name: string;
  readonly folder: string;
  readonly files: readonly string[];
  /** `default` means that a bare `docker compose` finds the files; `file` means that it needs `-f`. */
  readonly origin: 'stack' | 'doco-cd' | 'default' | 'file';
  /** The Stack document that already declares the project. */
  readonly document?: string;
  readonly profiles?: readonly string[];
  readonly envFiles?: readonly string[];
  readonly vars?: Readonly<Record<string, unknown>>;
  readonly timeout?: string;
  /** Why the stack must not be deployed before the operator has reviewed it. */
  readonly suspended?: string;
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

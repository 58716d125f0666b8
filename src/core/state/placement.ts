// Where a stack runs: on which node, and under which runtime.
export type RuntimeKind = 'compose' | 'swarm';

export const LOCAL_NODE = 'local';
export const DEFAULT_RUNTIME: RuntimeKind = 'compose';

/** A declared stack and its applied record both have a placement, so a stack that was deleted from git can be found. */
export interface Placement {
  /** Absent means `local`. */
  readonly node?: string;
  /** Absent means `compose`. */
  readonly runtime?: RuntimeKind;
}

/** Omits the defaults, so that the stored and printed record of a local Compose stack has neither field. */
export const toStoredPlacement = ({ node, runtime }: Required<Placement>): Placement => ({
  ...(node === LOCAL_NODE ? {} : { node }),
  ...(runtime === DEFAULT_RUNTIME ? {} : { runtime }),
});

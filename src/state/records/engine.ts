// The engine on which a node's stacks were deployed.

export interface EngineRecord {
  readonly id: string;
  /** The value of `ref+node://hostname`, which is needed even while the node is down. */
  readonly hostname: string;
  readonly address: string;
  /** The nodes with the same ID that the operator has confirmed to be other machines, such as clones of one VM. */
  readonly distinctFrom?: readonly string[];
}

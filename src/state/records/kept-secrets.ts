// The secret values that a stack's containers got. They are kept only to redact them after their source has changed.

export interface SecretVersion {
  /** A salted hash of the values and the key. */
  readonly id: string;
  /** A JSON list of the values, encrypted with the controller's age key. */
  readonly sealed: string;
  /** The containers or Swarm services that existed at the end of the first deploy after the values were last used. */
  readonly holders?: readonly string[];
}

export interface KeptSecrets {
  readonly versions: readonly SecretVersion[];
  /** False until a deploy has succeeded with its values kept, as after an upgrade. */
  readonly coversDeployed: boolean;
}

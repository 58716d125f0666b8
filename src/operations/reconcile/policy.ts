// The differences between the controller's reconcile and a manual one. Holds and the prune guard apply to both.

export interface Policy {
  /** Whether `drift: warn` and `drift: off` leave drift unrepaired. */
  readonly obeysDriftSetting: boolean;
  /** Whether heals are counted, and repeated ones delayed. */
  readonly obeysHealBackoff: boolean;
  readonly obeysWindows: boolean;
  /** Whether a one-shot or pre phase that has used its `oneShotAttempts` is left failed. */
  readonly limitsOneShotAttempts: boolean;
  /** Whether an update that Swarm rolled back or paused is sent again. */
  readonly retriesHaltedUpdates: boolean;
  /** Whether dependencies must be Ready. Otherwise they only must not fail in the same run. */
  readonly requiresReadyDependencies: boolean;
  /** Whether the applied revision is healed while a newer one cannot be deployed. */
  readonly healsWhileBlocked: boolean;
}

export const CONTROLLER_POLICY: Policy = {
  obeysDriftSetting: true,
  obeysHealBackoff: true,
  obeysWindows: true,
  limitsOneShotAttempts: true,
  retriesHaltedUpdates: false,
  requiresReadyDependencies: true,
  healsWhileBlocked: true,
};

/** The operator has reviewed the plan and wants it applied now. */
export const MANUAL_POLICY: Policy = {
  obeysDriftSetting: false,
  obeysHealBackoff: false,
  obeysWindows: false,
  limitsOneShotAttempts: false,
  retriesHaltedUpdates: true,
  requiresReadyDependencies: false,
  healsWhileBlocked: false,
};

// The request and the plan of a restore.

import type { ComposeProject } from '../../../core/compose/project.ts';
import type { External } from '../../../core/plan/externals.ts';
import type { Desired } from '../../../core/state/desired.ts';
import type { RestorePlan } from '../../../state/records/restore-plan.ts';
import type { SpaceNeed } from './free-space.ts';
import type { OverlayOrigin } from './overlay-data.ts';

export type RestorePlanResult =
  | {
      readonly kind: 'plan';
      readonly plan: RestorePlan;
      readonly desired: Desired;
      /** The resolved model, which mounts the staged data. It holds secrets, so it must not be printed with the rest. */
      readonly getModel: () => ComposeProject;
      readonly origins: readonly OverlayOrigin[];
      /** Describes the restored data that git's version of the stack does not mount. */
      readonly droppedByGit: readonly string[];
      /** The disk space that the restore needs. A recovery adds up the needs of all its restores. */
      readonly needs: readonly SpaceNeed[];
      /** What the stack needs on its node, and does not create. */
      readonly missing: readonly External[];
    }
  /** The request is valid but cannot run yet. */
  | { readonly kind: 'wait'; readonly why: string };

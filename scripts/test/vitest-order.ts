// Starts the slowest test files first, so that none of them runs alone at the end. No test depends on the order:
// a missing or outdated entry only costs some time.
import { relative } from 'node:path';
import { BaseSequencer, type TestSpecification } from 'vitest/node';
import { estimateSeconds, readTimes } from './release/shards.ts';
import { IS_FULL_SWEEP } from './sweep-mode.ts';

/** Approximate durations in CI, for the files that take about 20 seconds or more. The release suite records its own. */
const SECONDS: Readonly<Record<string, number>> = {
  'integration/lasting-troubles.sweep': 670,
  'integration/dashboard.sweep': 440,
  'integration/full-bucket.sweep': 370,
  'integration/saves-on-exit': 360,
  'integration/payload-over-tls': 270,
  'integration/rehearse-isolation.sweep': 275,
  'integration/install.sweep': 271,
  'integration/request-effects.sweep': 400,
  'integration/bundled-apps': 300,
  'integration/pull-request-restore.sweep': 200,
  'integration/built-application.sweep': 270,
  'integration/restore-kill.sweep': 210,
  'integration/restic-recovery.sweep': 174,
  'integration/nodes.sweep': 155,
  'integration/store-health.sweep': 154,
  'integration/job-runner': 142,
  'integration/guides.sweep': 130,
  'integration/auto-quiesce.sweep': 127,
  'integration/restic-on-nodes.sweep': 124,
  'integration/dump-proof.sweep': 120,
  'integration/life': 110,
  'integration/ask': 108,
  'integration/images.sweep': 105,
  'integration/format-contract': 103,
  'integration/swarm.sweep': 180,
  'integration/restic-prune.sweep': 80,
  'integration/payload.sweep': 70,
  'integration/contract-compose2': 67,
  'integration/notifications.sweep': 60,
  'integration/dump-gaps.sweep': 57,
  'integration/restore-engine-restart': 52,
  'integration/restic-walk': 50,
  'integration/restic-in-store': 49,
  'integration/trust.sweep': 40,
  'integration/archived-state.sweep': 40,
  'integration/restic-store': 37,
  'integration/preview.sweep': 30,
  'compat/stored-state.sweep.slow': 189,
  'e2e/round-trip': 186,
  'controller/slow-work-table.sweep.slow': 119,
  'bootstrap/new-host.sweep.slow': 116,
  'operations/trust/trust.sweep.slow': 112,
  'contract/archive-store.sweep.slow': 101,
  'e2e/backup.slow': 98,
  'e2e/drift.sweep.slow': 94,
  'e2e/controller': 92,
  'contract/container-engine.slow': 66,
  'operations/trust/floods.sweep.slow': 63,
  'cli/commands/publish-request.sweep.slow': 57,
  'controller/backup-schedule.sweep.slow': 56,
  'operations/guards/guard-table.sweep.slow': 55,
  'operations/rehearse/real-stacks.sweep.slow': 51,
  'cli/commands/approve.sweep.slow': 50,
  'e2e/app-corrections.sweep.slow': 49,
  'operations/restore/restore.shared.slow': 46,
  'controller/notifications/outages.sweep.slow': 45,
  'e2e/compose-fleet.sweep.slow': 45,
  'cli/commands/trust-pull-request.sweep.slow': 44,
  'cli/commands/request.sweep.slow': 43,
  'adapters/git/git-source.slow': 42,
  'cli/approvals-docs.sweep.slow': 42,
  'operations/trust/trust-state.slow': 41,
  'operations/pull-requests/sections.sweep.slow': 40,
  'adapters/files/project-folder.slow': 40,
  'cli/commands/check.slow': 40,
  'operations/restore/restore-crashes.sweep.slow': 39,
  'operations/restore/switch-crashes.sweep.slow': 38,
  'operations/restore/clone-crashes.sweep.slow': 38,
  'cli/commands/check-trust.slow': 35,
  'e2e/secrets.slow': 35,
  'operations/rehearse/rehearse.shared.slow': 35,
  'operations/restore/move-to-node-crashes.sweep.slow': 34,
  'operations/restore/recover.shared.slow': 34,
  'cli/commands/vault-backends.sweep.slow': 33,
  'operations/restore/clone.shared.slow': 33,
  'e2e/job-dependencies.slow': 32,
  'cli/commands/setup.sweep.slow': 31,
  'operations/restore/drill-crashes.sweep.slow': 31,
  'e2e/inputs.sweep.slow': 30,
  'adapters/archive/s3/s3-store.slow': 28,
  'e2e/hidden-files.slow': 28,
  'operations/restore/recover-crashes.sweep.slow': 28,
  'core/trust/signature/verify-signature.shared.slow': 28,
  'e2e/takeover.sweep.slow': 26,
  'e2e/host-access.slow': 25,
  'operations/trust/pull-requests.slow': 25,
  'operations/backup/backup.sweep.shared.slow': 25,
  'app/published/read-status.slow': 24,
  'controller/jobs.shared.slow': 23,
  'controller/notifications/problems.shared.slow': 23,
  'core/request/lazy-load.shared.slow': 23,
  'controller/pull-requests/rehearsals.shared.slow': 22,
  'operations/restore/switch.shared.slow': 22,
  'operations/hooks/phases-crashes.sweep.slow': 21,
  'adapters/archive/export-import.slow': 21,
  'cli/commands/trust-policy.slow': 21,
  'operations/archive/replicate.sweep.slow': 20,
  'adapters/archive/sftp/sftp-store.slow': 20,
  'e2e/pushed-fix.slow': 20,
};

export class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const { root } = this.ctx.config;
    const times = readTimes(root);
    const seconds = ({ moduleId }: TestSpecification): number =>
      IS_FULL_SWEEP
        ? estimateSeconds(times, relative(root, moduleId))
        : (SECONDS[relative(`${root}/test`, moduleId).replace(/\.test\.ts$/, '')] ?? 0);
    const order = (file: TestSpecification): number => file.project.config.sequence.groupOrder;
    // A shared process ends when the next file is not of its project, so such files must follow each other.
    const isShared = (file: TestSpecification): number => Number(!file.project.config.isolate);
    // The base class orders by file size and cached results. This sort is stable, so ties keep that order.
    const sorted = await super.sort(files);
    return sorted.sort(
      (left, right) => order(left) - order(right) || isShared(left) - isShared(right) || seconds(right) - seconds(left),
    );
  }
}

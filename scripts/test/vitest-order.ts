// Starts the slowest test files first, so that none of them runs alone at the end. No test depends on the order:
// a missing or outdated entry only costs some time.
import { relative } from 'node:path';
import { BaseSequencer, type TestSpecification } from 'vitest/node';
import { estimateSeconds, readTimes } from './release/shards.ts';
import { IS_FULL_SWEEP } from './sweep-mode.ts';

/** Approximate durations in CI, for the files that take about 25 seconds or more. The release suite records its own. */
const SECONDS: Readonly<Record<string, number>> = {
  'integration/bundled-apps': 615,
  'integration/request-effects.sweep': 549,
  'integration/dashboard.sweep': 497,
  'integration/lasting-troubles.sweep': 388,
  'integration/swarm.sweep': 344,
  'integration/pull-request-restore.sweep': 306,
  'integration/rehearse-isolation.sweep': 276,
  'integration/life': 254,
  'integration/built-application.sweep': 252,
  'integration/restic-recovery.sweep': 252,
  'integration/restore-kill.sweep': 241,
  'integration/store-health.sweep': 240,
  'integration/saves-on-exit.sweep': 194,
  'integration/payload-over-tls': 188,
  'integration/auto-quiesce.sweep': 172,
  'integration/full-bucket.sweep': 172,
  'integration/guides.sweep': 164,
  'integration/nodes.sweep': 155,
  'integration/install.sweep': 152,
  'integration/format-contract': 142,
  'integration/job-runner': 141,
  'integration/dump-proof.sweep': 125,
  'integration/ask': 120,
  'integration/restic-on-nodes.sweep': 120,
  'integration/payload.sweep': 92,
  'integration/notifications.sweep': 89,
  'integration/images.sweep': 83,
  'integration/restic-prune.sweep': 80,
  'integration/dump-gaps.sweep': 69,
  'integration/restore-engine-restart': 61,
  'integration/restic-walk': 58,
  'integration/trust.sweep': 57,
  'integration/restic-in-store': 40,
  'integration/contract-compose2': 37,
  'integration/engine-wordings.sweep': 35,
  'integration/archived-state.sweep': 33,
  'integration/preview.sweep': 33,
  'integration/restic-store': 31,
  'e2e/round-trip': 171,
  'compat/stored-state.sweep.slow': 110,
  'e2e/backup.slow': 110,
  'contract/container-engine.slow': 94,
  'e2e/controller': 88,
  'e2e/drift.sweep.slow': 69,
  'operations/trust/trust.sweep.slow': 60,
  'bootstrap/new-host.sweep.slow': 59,
  'controller/summary-table.sweep.shared.slow': 56,
  'operations/guards/guard-table.sweep.shared.slow': 56,
  'controller/backup-schedule.sweep.shared.slow': 53,
  'e2e/app-corrections.sweep.slow': 51,
  'operations/deploy/update-backup.sweep.shared.slow': 45,
  'operations/restore/stopped-clients.sweep.shared.slow': 44,
  'e2e/kept-images.slow': 43,
  'operations/restore/skip-hooks.sweep.slow': 41,
  'operations/deploy/database-backups.sweep.shared.slow': 39,
  'operations/trust/trust-state.slow': 39,
  'operations/ask/ask.sweep.shared.slow': 38,
  'property/secrets-stay-hidden.sweep.shared.slow': 38,
  'adapters/git/git-source.slow': 37,
  'contract/archive-store.sweep.slow': 37,
  'adapters/archive/s3/s3-store.slow': 36,
  'adapters/files/project-folder.slow': 36,
  'e2e/secrets.slow': 36,
  'e2e/job-dependencies.slow': 35,
  'operations/restore/switch-crashes.sweep.shared.slow': 35,
  'operations/restore/restore.shared.slow': 34,
  'scripts/first-commands.slow': 34,
  'e2e/host-access.slow': 33,
  'cli/commands/setup.sweep.slow': 32,
  'e2e/shared-network.slow': 32,
  'operations/rehearse/rehearse.sweep.shared.slow': 32,
  'cli/commands/publish-request.sweep.slow': 31,
  'e2e/inputs.sweep.slow': 31,
  'operations/restore/recover.shared.slow': 31,
  'operations/rehearse/real-stacks.sweep.shared.slow': 30,
  'cli/commands/trust-pull-request.sweep.slow': 29,
  'compat/recovery-kit.sweep.slow': 29,
  'e2e/hidden-files.slow': 29,
  'e2e/compose-fleet.sweep.slow': 28,
  'controller/background-requests.slow': 27,
  'controller/true-statements.shared.slow': 27,
  'e2e/inherited-storage.slow': 27,
  'operations/start-check/data.shared.slow': 27,
  'cli/commands/check-trust.slow': 26,
  'cli/commands/check.slow': 25,
  'operations/pull-requests/sections.sweep.slow': 25,
  'operations/rehearse/lost-data.sweep.shared.slow': 25,
  'operations/restore/replace-rollback.sweep.shared.slow': 25,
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

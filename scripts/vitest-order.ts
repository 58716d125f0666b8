// Starts the slowest test files first, so that none of them runs alone at the end. No test depends on the order:
// a missing or outdated entry only costs some time.
import { relative } from 'node:path';
import { BaseSequencer, type TestSpecification } from 'vitest/node';

/** Approximate durations in a full run, for the files that take 20 seconds or more. */
const SECONDS: Readonly<Record<string, number>> = {
  'integration/install': 350,
  'integration/pull-request-restore': 240,
  'integration/nodes-move': 240,
  'integration/storage-table': 180,
  'integration/dashboard': 160,
  'integration/nodes-data': 150,
  'integration/nodes-adopt': 120,
  'integration/nodes': 150,
  'integration/gitea-recovery': 200,
  'integration/runtime-contract': 140,
  'e2e/round-trip': 131,
  'integration/swarm': 130,
  'integration/container': 130,
  'integration/restore': 124,
  'integration/swarm-hooks': 120,
  'integration/restore-kill': 103,
  'integration/failures': 101,
  'e2e/keycloak': 100,
  'integration/swarm-managers': 90,
  'integration/contract-compose5': 90,
  'integration/swarm-data': 85,
  'integration/drift-beyond-compose': 80,
  'integration/contract-engine28': 80,
  'integration/forge-gitea': 80,
  'integration/request-created-stacks': 72,
  'integration/guides': 110,
  'integration/mariadb': 70,
  'integration/archive-store': 70,
  'e2e/adopt': 70,
  'integration/recover': 68,
  'integration/drill': 67,
  'integration/payload': 63,
  'contract/container-engine': 62,
  'e2e/controller': 60,
  'contract/archive-store': 59,
  'e2e/backup': 56,
  'integration/trust': 56,
  'integration/preview-fleet': 55,
  'e2e/drift': 55,
  'integration/job-runner': 55,
  'integration/nodes-files': 55,
  'integration/backup-mounts': 50,
  'integration/restore-engine-restart': 50,
  'e2e/compose-fleet': 47,
  'integration/policy-pull-request': 45,
  'integration/status-document': 45,
  'integration/kill': 42,
  'integration/compose-upgrade': 40,
  'integration/quiesce': 40,
  'integration/sops-stack': 35,
  'integration/cross-stack': 35,
  'integration/archived-state': 35,
  'integration/restic': 33,
  'integration/nodes-shutdown': 32,
  'integration/notifications': 30,
  'integration/image-updates': 25,
  'integration/webhook-gitea': 25,
  'integration/preview': 20,
  'integration/start-first': 20,
  'integration/healing': 20,
  'integration/images': 28,
  'e2e/secrets': 21,
  'integration/restic-repository': 59,
  'operations/restore/switch-crashes.slow': 60,
  'operations/restore/restore-crashes.slow': 60,
  'operations/trust/floods.slow': 40,
  'operations/trust/trust': 35,
  'adapters/archive/s3/s3-store.slow': 32,
  'operations/trust/trust-state.slow': 30,
  'adapters/git/git-source.slow': 26,
  'operations/restore/move-to-node-crashes.slow': 25,
  'operations/archive/replicate.slow': 24,
  'cli/commands/publish-request.slow': 24,
  'cli/commands/check-trust.slow': 24,
  'cli/commands/approve.slow': 20,
  'adapters/archive/sftp/sftp-store.slow': 20,
};

export class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const seconds = (file: TestSpecification): number =>
      SECONDS[relative(`${this.ctx.config.root}/test`, file.moduleId).replace(/\.test\.ts$/, '')] ?? 0;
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

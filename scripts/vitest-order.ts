// Starts the slowest test files first, so that none of them runs alone at the end. No test depends on the order:
// a missing or outdated entry only costs some time.
import { relative } from 'node:path';
import { BaseSequencer, type TestSpecification } from 'vitest/node';

/** Approximate durations in a full run, for the files that take about 20 seconds or more. */
const SECONDS: Readonly<Record<string, number>> = {
  'release/install': 750,
  'integration/storage-table': 540,
  'integration/dashboard': 383,
  'release/gitea-recovery': 371,
  'integration/nodes-move': 200,
  'integration/restore-kill': 115,
  'integration/nodes-data': 323,
  'integration/restore': 263,
  'integration/pull-request-restore': 160,
  'integration/nodes-adopt': 200,
  'integration/runtime-contract': 150,
  'integration/nodes': 158,
  'integration/rehearse-postgres': 150,
  'integration/failures': 135,
  'integration/swarm': 131,
  'integration/archive-store': 70,
  'integration/forge-gitea': 90,
  'integration/swarm-hooks': 117,
  'integration/guides': 116,
  'integration/drift-beyond-compose': 113,
  'integration/contract-compose5': 40,
  'integration/policy-pull-request': 60,
  'integration/backup-mounts': 101,
  'integration/swarm-data': 100,
  'integration/request-created-stacks': 93,
  'integration/recover': 88,
  'integration/container': 86,
  'integration/preview-fleet': 80,
  'integration/payload': 74,
  'integration/drill': 74,
  'integration/nodes-lost-controller': 72,
  'integration/contract-engine28': 70,
  'integration/swarm-managers': 69,
  'integration/restore-copy': 65,
  'integration/trust': 45,
  'integration/job-runner': 62,
  'integration/restic-repository': 61,
  'integration/quiesce': 60,
  'integration/restic-replica': 60,
  'integration/status-document': 57,
  'integration/archive-overlay': 56,
  'integration/kill': 30,
  'integration/restic': 54,
  'integration/notifications': 51,
  'integration/compose-upgrade': 45,
  'integration/archived-state': 42,
  'integration/mariadb': 41,
  'integration/sops-stack': 41,
  'integration/cross-stack': 41,
  'integration/images': 40,
  'integration/nodes-files': 33,
  'integration/nodes-shutdown': 32,
  'integration/preview': 32,
  'integration/swarm-storage': 31,
  'integration/secret-stores': 31,
  'integration/image-updates': 30,
  'integration/restore-engine-restart': 29,
  'e2e/round-trip': 116,
  'e2e/keycloak': 92,
  'operations/restore/switch-crashes.slow': 30,
  'operations/restore/restore-crashes.slow': 20,
  'e2e/controller': 62,
  'e2e/adopt': 60,
  'contract/container-engine': 58,
  'e2e/drift': 57,
  'bootstrap/new-host.slow': 45,
  'operations/trust/trust': 56,
  'contract/archive-store': 70,
  'e2e/backup': 46,
  'compat/stored-state': 38,
  'operations/archive/replicate.slow': 36,
  'cli/commands/publish-request.slow': 35,
  'controller/notifications/outages.slow': 34,
  'e2e/compose-fleet': 34,
  'adapters/archive/s3/s3-store.slow': 33,
  'operations/trust/floods.slow': 31,
  'operations/guards/guard-table.slow': 28,
  'operations/hooks/phases-crashes.slow': 26,
  'operations/pull-requests/sections.slow': 25,
  'operations/restore/restore': 23,
  'cli/commands/check-trust.slow': 23,
  'adapters/git/git-source.slow': 23,
  'cli/commands/trust-pull-request.slow': 22,
  'cli/approvals-docs.slow': 21,
  'adapters/archive/sftp/sftp-store.slow': 21,
  'cli/commands/approve.slow': 21,
  'e2e/secrets': 19,
  'e2e/host-access': 16,
  'e2e/inputs': 14,
  'e2e/pushed-fix': 13,
  'e2e/takeover': 13,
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

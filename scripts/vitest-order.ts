// The order of test files: those that take longest begin first, so that none of them runs alone at the end. Nothing depends on
// the order; a file that is not listed, or takes another time by now, only costs a little time.
import { relative } from 'node:path';
import { BaseSequencer, type TestSpecification } from 'vitest/node';

/** Seconds that each took beside the others of its suite, from 20 on. */
const SECONDS: Readonly<Record<string, number>> = {
  'e2e/round-trip': 131,
  'integration/restore': 124,
  'integration/drift-unseen': 104,
  'integration/restore-kill': 103,
  'integration/failures': 101,
  'e2e/keycloak': 100,
  'e2e/drift': 87,
  'e2e/controller': 83,
  'integration/by-request': 72,
  'integration/recover': 68,
  'integration/drill': 67,
  'integration/payload': 63,
  'contract/runtime': 62,
  'contract/archive-store': 59,
  'e2e/backup': 56,
  'integration/trust': 56,
  'integration/one-shots': 55,
  'e2e/compose-fleet': 47,
  'integration/kill': 42,
  'integration/restic': 33,
  'integration/images': 28,
  'e2e/secrets': 21,
  'scenario/trust': 75,
  'integration/restic-repository': 59,
  'adapters/archive/s3-store': 32,
  'scenario/restore': 29,
  'adapters/git/repository': 26,
  'scenario/replicate': 24,
  'cli/trust-approve': 20,
  'adapters/archive/sftp-store': 20,
};

export class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const seconds = (file: TestSpecification): number =>
      SECONDS[relative(`${this.ctx.config.root}/test`, file.moduleId).replace(/\.test\.ts$/, '')] ?? 0;
    const order = (file: TestSpecification): number => file.project.config.sequence.groupOrder;
    // The base puts larger files first, and what is remembered of an earlier run; a sort here keeps that among equals.
    const sorted = await super.sort(files);
    return sorted.sort((one, other) => order(one) - order(other) || seconds(other) - seconds(one));
  }
}

// Why a stack fails: what last changed it, and what its containers and their health checks report.

import { Anchor } from '@mantine/core';
import type { StackStatus } from '../../../../src/app/stacks/details.ts';
import type { ServiceInstance } from '../../../../src/app/stacks/services.ts';
import { plural } from '../../../../src/core/plural.ts';
import { type CommitSummary, formatRestored } from '../../../../src/core/state/revision.ts';
import type { RunRecord } from '../../../../src/core/status/event.ts';
import { foldRepeatedLines } from '../../../../src/core/status/log-entry.ts';
import { isServiceFailure } from '../../../../src/core/status/next-step.ts';
import { findGateLog } from '../../../../src/core/status/rehearsal.ts';
import { formatCauses, listOutsideCauses } from '../../../../src/core/status/run-cause.ts';
import type { FailedChange, WaitingChange } from '../../../../src/core/status/summary-facts.ts';
import { findCondition } from '../../status/stack-status.ts';
import { cleanLogLine } from './log-text.ts';
import { CommitId } from './parts.tsx';
import { useServices } from './queries.ts';

/** The Services tab lists all of them. */
const MAX_FAILING_INSTANCES = 3;

export const formatAuthor = (author: string): string => author.replace(/\s*<[^<>]*>$/, '');

export function CommitTitle({ commit: { id, subject, url } }: { readonly commit: CommitSummary }) {
  return (
    <>
      {url && /^https?:/.test(url) ? (
        <Anchor inherit href={url} target="_blank" rel="noreferrer" underline="always" className="commit-link">
          <CommitId id={id} isBare />
        </Anchor>
      ) : (
        <CommitId id={id} isBare />
      )}{' '}
      <bdi>{subject}</bdi>
    </>
  );
}

export function Commit({ commit }: { readonly commit: CommitSummary }) {
  if (commit.restored) return `the version in ${formatRestored(commit.restored)}`;
  return (
    <>
      commit <CommitTitle commit={commit} />{' '}
      {commit.author && (
        <span className="dimmed" title={commit.author}>
          by <bdi>{formatAuthor(commit.author)}</bdi>
        </span>
      )}
    </>
  );
}

export function ContainerOutput({ title, text }: { readonly title: string; readonly text: string }) {
  return (
    <dl className="diff whole-row health-output">
      <dt>{title}</dt>
      <dd>{foldRepeatedLines(text.split('\n').map(cleanLogLine)).join('\n')}</dd>
    </dl>
  );
}

export const HealthCheckOutput = ({ text }: { readonly text: string }) => (
  <ContainerOutput title="Health check output" text={text} />
);

export const KeptLog = ({ log: { service, lines } }: { readonly log: NonNullable<RunRecord['log']> }) => (
  <ContainerOutput title={`Output of ${service} in the failed deploy`} text={lines.join('\n')} />
);

export const formatRestarts = (count: number): string => `restarted ${plural(count, 'time')}`;

function listSymptoms({ state, health, exitCode, error }: ServiceInstance): readonly string[] {
  const hasExited = state !== 'running' && exitCode !== null && exitCode !== 0;
  return [
    health === 'unhealthy' && state === 'running' && 'unhealthy',
    hasExited && `exit code ${exitCode}`,
    error,
  ].filter((symptom) => typeof symptom === 'string');
}

const FAILED_LABELS: Readonly<Record<FailedChange['state'], string>> = {
  undeployed: 'Failed change',
  'rollback-due': 'To be rolled back',
  'rolled-back': 'Rolled back',
  deployed: 'Deployed change',
};

const WAITING_LABELS: Readonly<Record<WaitingChange['state'], string>> = {
  valid: 'Waiting change',
  invalid: 'Invalid change',
  removal: 'Removed by',
};

export function Cause({ status }: { readonly status: StackStatus }) {
  const { problem, failed, waiting } = status.summary;
  const outside = formatCauses(
    listOutsideCauses(failed?.causes).filter(({ kind }) => kind !== 'image' || !failed?.images),
  );
  const instances = useServices(status.name).data?.services.flatMap((service) => service.instances) ?? [];
  const healthy = findCondition({ conditions: status.conditions }, 'Healthy');
  const isFailing = [problem, healthy].some((found) => isServiceFailure(found?.reason));
  const failing = instances
    .filter((instance) => isFailing && (listSymptoms(instance).length > 0 || instance.restartCount > 0))
    .slice(0, MAX_FAILING_INSTANCES);
  const healthCheck =
    failing.find((instance) => instance.healthCheck)?.healthCheck ?? (isFailing && status.lastRun?.healthCheck);
  const gateLog = findGateLog(status.conditions, status.lastRehearsal).join('\n');
  if (!failed?.commit && !waiting && !outside && !gateLog && failing.length === 0 && !status.keptLog) return null;
  return (
    <div className="cause">
      <dl className="field-list">
        {failed?.commit && (
          <div>
            <dt>{FAILED_LABELS[failed.state]}</dt>
            <dd>
              <Commit commit={failed.commit} />
            </dd>
          </div>
        )}
        {failed?.images && (
          <div>
            <dt>New image</dt>
            <dd>{failed.images.join('\n')}</dd>
          </div>
        )}
        {outside && (
          <div>
            <dt>Changed outside git</dt>
            <dd>{outside}</dd>
          </div>
        )}
        {failing.map((instance) => (
          <div key={instance.id}>
            <dt>Container</dt>
            <dd>
              <span className="mono">{instance.name}</span>:{' '}
              {[
                ...listSymptoms(instance),
                ...(instance.restartCount > 0 ? [formatRestarts(instance.restartCount)] : []),
              ].join(', ')}
            </dd>
          </div>
        ))}
      </dl>
      {healthCheck && <HealthCheckOutput text={healthCheck} />}
      {gateLog && <ContainerOutput title="Last output on the copy" text={gateLog} />}
      {status.keptLog && <KeptLog log={status.keptLog} />}
      {/* This comes after the logs, which are those of the failed version. */}
      {waiting && (
        <dl className="field-list">
          <div>
            <dt>{waiting.isRevert ? 'Reverted in git by' : WAITING_LABELS[waiting.state]}</dt>
            <dd>
              <Commit commit={waiting.commit} />
            </dd>
          </div>
        </dl>
      )}
    </div>
  );
}

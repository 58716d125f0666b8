// Why a stack fails: what last changed it, and what its containers and their health checks report.

import { Anchor } from '@mantine/core';
import type { StackStatus } from '../../../../src/app/stacks/details.ts';
import type { StackOverview } from '../../../../src/app/stacks/overview.ts';
import type { ServiceInstance } from '../../../../src/app/stacks/services.ts';
import { plural } from '../../../../src/core/plural.ts';
import { type CommitSummary, formatRestored } from '../../../../src/core/state/revision.ts';
import type { RunRecord } from '../../../../src/core/status/event.ts';
import { isServiceFailure } from '../../../../src/core/status/next-step.ts';
import { findGateLog } from '../../../../src/core/status/rehearsal.ts';
import { formatCauses, listOutsideCauses, mayBeByCommit } from '../../../../src/core/status/run-cause.ts';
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
  if (commit.restored) return formatRestored(commit.restored);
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
      <dd>{text.split('\n').map(cleanLogLine).join('\n')}</dd>
    </dl>
  );
}

export const HealthCheckOutput = ({ text }: { readonly text: string }) => (
  <ContainerOutput title="Health check output" text={text} />
);

export const KeptLog = ({ log: { service, lines } }: { readonly log: NonNullable<RunRecord['log']> }) => (
  <ContainerOutput title={`Last output of ${service}`} text={lines.join('\n')} />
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

export function Cause({ status, overview }: { readonly status: StackStatus; readonly overview: StackOverview }) {
  const { imageChanges, problem, causes } = overview;
  const isByCommit = mayBeByCommit(causes);
  const pendingChange = isByCommit ? overview.pendingChange : null;
  const change = isByCommit || imageChanges.length > 0 ? overview.change : null;
  const outside = formatCauses(listOutsideCauses(causes).filter(({ kind }) => kind !== 'image' || !change));
  const instances = useServices(status.name).data?.services.flatMap((service) => service.instances) ?? [];
  const healthy = findCondition({ conditions: status.conditions }, 'Healthy');
  const isFailing = [problem, healthy].some((found) => isServiceFailure(found?.reason));
  const failing = instances
    .filter((instance) => isFailing && (listSymptoms(instance).length > 0 || instance.restartCount > 0))
    .slice(0, MAX_FAILING_INSTANCES);
  // A deploy that has changed no container did not bring the failing one.
  const deployed = isFailing && !(pendingChange && status.attempt?.touched) ? change : null;
  const healthCheck =
    failing.find((instance) => instance.healthCheck)?.healthCheck ?? (isFailing && status.lastRun?.healthCheck);
  const gateLog = findGateLog(status.conditions, status.lastRehearsal).join('\n');
  if (!pendingChange && !deployed && !outside && !gateLog && failing.length === 0 && !status.keptLog) return null;
  return (
    <div className="cause">
      <dl className="field-list">
        {pendingChange && (
          <div>
            <dt>{problem?.reason === 'RolledBack' ? 'Rolled back' : 'New change'}</dt>
            <dd>
              <Commit commit={pendingChange} />
            </dd>
          </div>
        )}
        {deployed && (
          <div>
            <dt>{imageChanges.length > 0 ? 'New image' : 'Deployed change'}</dt>
            <dd>{imageChanges.length > 0 ? imageChanges.join('\n') : <Commit commit={deployed} />}</dd>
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
    </div>
  );
}

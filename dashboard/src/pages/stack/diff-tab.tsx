// The change that a failing stack has had, then what a deploy of the newest commit would change and the hooks that it
// would run.

import { Button, Group, Stack, Text } from '@mantine/core';
import type { DiffResult } from '../../../../src/app/deployments/diff.ts';
import type { PlanResult } from '../../../../src/app/deployments/plan-result.ts';
import type { FailingChange } from '../../../../src/app/stacks/failing-change.ts';
import type { MountedFilesDiff } from '../../../../src/core/diff/file-diff.ts';
import type { Diagnostic } from '../../../../src/core/spec/diagnostic.ts';
import { ApiError, stackPath } from '../../api/client.ts';
import { useApi } from '../../api/queries.ts';
import { Banner } from '../../components/banner.tsx';
import { Message } from '../../components/message.tsx';
import { Panel } from '../../components/page.tsx';
import { QueryView } from '../../components/states.tsx';
import { ChangeList, Changes, DueHooks, FileChanges } from './changes.tsx';
import { FailingChangePanel } from './failing-change.tsx';
import { Version } from './parts.tsx';
import type { TabProps } from './queries.ts';

function WaitingDiff({ stack }: { readonly stack: string }) {
  const query = useApi<FailingChange | null>(stackPath(stack, 'diff/waiting'), { live: stack });
  return <QueryView query={query}>{(change) => change && <FailingChangePanel change={change} />}</QueryView>;
}

export function DiffTab({ stack, status: { summary } }: TabProps) {
  // The plan of a rolled back stack is that of the rollback's target, so it does not show what waits in git.
  const rollback = summary.holds.find((hold) => hold.rollback)?.rollback;
  const isPlanned = summary.waiting?.state !== 'invalid' && (rollback?.isHeld || summary.nextStep?.action !== 'wait');
  const waiting = rollback && isPlanned && summary.waiting;
  const failure = useApi<FailingChange | null>(stackPath(stack, 'diff/failure'), { live: stack });
  return (
    <Stack gap="md">
      {waiting && <WaitingDiff key={waiting.commit.id} stack={stack} />}
      <QueryView query={failure}>{(change) => change && <FailingChangePanel change={change} />}</QueryView>
      {!failure.isPending && <PendingDiff stack={stack} isPending={summary.sync === 'pending'} />}
    </Stack>
  );
}

function PendingDiff({ stack, isPending }: { readonly stack: string; readonly isPending: boolean }) {
  const plan = useApi<PlanResult>(stackPath(stack, 'plan'), { live: stack });
  // A stack that a request created is not in git, and so in no plan.
  if (plan.error instanceof ApiError && plan.error.code === 'NOT_FOUND') return <UnplannedDiff stack={stack} />;
  const planned = plan.data?.stacks.find((candidate) => candidate.stack === stack);
  const compared = planned && 'desired' in planned ? planned : undefined;
  const target = compared?.rollback?.commitId ?? compared?.rollback?.to;
  // That a rolled back stack runs its target would be read as if a resume changed nothing.
  if (target && compared?.changes.length === 0) return null;
  return (
    <Stack gap="md">
      <QueryView query={plan}>
        {(result) => (
          <>
            <Group justify="space-between" gap="xs">
              <Text size="sm" c="dimmed">
                What is running, compared with {target ? "the rollback's target, " : "git's newest "}
                <Version id={target ?? result.revision} restored={compared?.rollback?.restored} />
              </Text>
              <Button size="xs" variant="default" loading={plan.isFetching} onClick={() => plan.refetch()}>
                Compare again
              </Button>
            </Group>
            {result.refused && (
              <Banner tone="bad" title="This commit is not deployed">
                {result.refused.code}: {result.refused.message}
              </Banner>
            )}
            <StackPlan stack={stack} plan={result} />
            {isPending && compared?.changes.length === 0 && (
              <Text size="sm" c="dimmed">
                The stack counts as out of sync until a deploy of this commit has succeeded.
              </Text>
            )}
          </>
        )}
      </QueryView>
    </Stack>
  );
}

function UnplannedDiff({ stack }: { readonly stack: string }) {
  return (
    <QueryView query={useApi<NonNullable<DiffResult>>(stackPath(stack, 'diff'), { live: stack })}>
      {(diff) => ('diagnostics' in diff ? <Diagnostics diagnostics={diff.diagnostics} /> : <Changes {...diff} />)}
    </QueryView>
  );
}

function StackPlan({ stack, plan }: { readonly stack: string; readonly plan: PlanResult }) {
  const planned = plan.stacks.find((candidate) => candidate.stack === stack);
  if (!planned) {
    const outage = Object.values(plan.unreachable).find(({ stacks }) => stacks.includes(stack));
    if (outage)
      return (
        <Banner tone="warn" title="Cannot compare the stack">
          {outage.code}: {outage.message}
        </Banner>
      );
    return (
      <Banner tone="warn" title="The stack is not declared in this commit">
        {plan.uninstall.includes(stack) && (plan.guard ?? 'Pruning removes its containers and keeps its volumes.')}
      </Banner>
    );
  }
  if ('diagnostics' in planned) return <Diagnostics diagnostics={planned.diagnostics} />;
  if ('code' in planned)
    return (
      <>
        <Banner tone="bad" title={planned.state === 'unknown' ? 'Cannot compare the stack' : 'The deploy is refused'}>
          {planned.code}: {planned.message}
        </Banner>
        {planned.changes.length > 0 && (
          <Panel title="Blocked changes">
            <ChangeList changes={planned.changes} />
          </Panel>
        )}
      </>
    );
  return (
    <>
      <Changes {...planned} situation={planned.state} />
      {planned.state === 'update' && <MountedFiles key={plan.revision} stack={stack} />}
      <DueHooks hooks={planned.hooks} />
    </>
  );
}

function Diagnostics({ diagnostics }: { readonly diagnostics: readonly Diagnostic[] }) {
  return diagnostics.map((diagnostic) => {
    const { severity, code, summary, detail, help, place } = diagnostic;
    return (
      <Banner
        key={JSON.stringify(diagnostic)}
        tone={severity === 'error' ? 'bad' : 'warn'}
        title={`${code}: ${summary}`}
      >
        {place && (
          <div className="mono">{place.line > 0 ? `${place.file}:${place.line}:${place.column}` : place.file}</div>
        )}
        {detail && (
          <div>
            <Message text={detail} />
          </div>
        )}
        {help && (
          <div className="next-step">
            <b>Next step:</b> <Message text={help} />
          </div>
        )}
      </Banner>
    );
  });
}

function MountedFiles({ stack }: { readonly stack: string }) {
  const query = useApi<MountedFilesDiff | null>(stackPath(stack, 'diff/files'), { live: stack });
  if (query.isPending) return null;
  return (
    <QueryView query={query}>
      {(diff) =>
        diff &&
        (diff.files.length > 0 || diff.error !== null) && (
          <Panel title="Mounted files">
            <FileChanges diff={diff} />
          </Panel>
        )
      }
    </QueryView>
  );
}

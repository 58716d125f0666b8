// What a deploy of the newest commit would change, field by field, and the hooks that it would run.

import { Button, Group, Stack, Text } from '@mantine/core';
import { CircleCheck } from 'lucide-react';
import type { DiffResult } from '../../../../src/app/deployments/diff.ts';
import type { PlanResult } from '../../../../src/app/deployments/plan-result.ts';
import { CAUSES, type Change, type StackDiff } from '../../../../src/core/diff/change.ts';
import type { FileDiff, MountedFilesDiff } from '../../../../src/core/diff/file-diff.ts';
import { getChangeMark, SITUATIONS } from '../../../../src/core/plan/format.ts';
import { plural } from '../../../../src/core/plural.ts';
import type { Diagnostic } from '../../../../src/core/spec/diagnostic.ts';
import { ApiError, stackPath } from '../../api/client.ts';
import { useApi } from '../../api/queries.ts';
import { Banner } from '../../components/banner.tsx';
import { Message } from '../../components/message.tsx';
import { Panel } from '../../components/page.tsx';
import { EmptyState, QueryView } from '../../components/states.tsx';
import { escapeLine } from './log-text.ts';
import { CommitId } from './parts.tsx';
import type { TabProps } from './queries.ts';

/** A commit that changes a suspended stack causes no event. A plan is too expensive to ask for more often. */
const POLL_MS = 30_000;

const MARK_TONES: Readonly<Record<string, string>> = { '+': 'good', '-': 'bad', '!': 'bad', '~': 'warn' };
const LINE_TONES: Readonly<Record<string, string>> = { '+': 'good', '-': 'bad', '@': 'busy' };

export function DiffTab({ stack }: TabProps) {
  const plan = useApi<PlanResult>(stackPath(stack, 'plan'), { live: stack, pollMs: POLL_MS });
  // A stack that a request created is not in git, and so in no plan.
  if (plan.error instanceof ApiError && plan.error.code === 'NOT_FOUND') return <UnplannedDiff stack={stack} />;
  return (
    <Stack gap="md">
      <QueryView query={plan}>
        {(result) => (
          <>
            <Group justify="space-between" gap="xs">
              <Text size="sm" c="dimmed">
                What is running, compared with commit <CommitId id={result.revision} />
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
          </>
        )}
      </QueryView>
    </Stack>
  );
}

function UnplannedDiff({ stack }: { readonly stack: string }) {
  return (
    <QueryView query={useApi<NonNullable<DiffResult>>(stackPath(stack, 'diff'), { live: stack, pollMs: POLL_MS })}>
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
      {planned.hooks.length > 0 && (
        <Panel title="Hooks that would run">
          <dl className="field-list">
            {planned.hooks.map(({ phase, actions }) => (
              <div key={phase}>
                <dt className="mono">{phase}</dt>
                <dd>{actions.join('\n')}</dd>
              </div>
            ))}
          </dl>
        </Panel>
      )}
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

function Changes({
  situation,
  changes,
  untouched,
  warnings,
}: Pick<StackDiff, 'situation' | 'changes' | 'untouched' | 'warnings'>) {
  return (
    <>
      {warnings.map((warning) => (
        <Banner key={warning} tone="warn" title="Warning">
          <Message text={warning} />
        </Banner>
      ))}
      {changes.length === 0 ? (
        <EmptyState icon={CircleCheck} title="No pending changes">
          No container needs to change.
        </EmptyState>
      ) : (
        <Panel title={`${plural(changes.length, 'change')}: ${SITUATIONS[situation]}`}>
          <ChangeList changes={changes} />
          {untouched.length > 0 && (
            <Text size="sm" c="dimmed" mt="xs">
              Untouched: {untouched.join(', ')}
            </Text>
          )}
        </Panel>
      )}
    </>
  );
}

function ChangeList({ changes }: { readonly changes: readonly Change[] }) {
  return (
    <ul className="row-list" aria-label="Changes">
      {changes.map((change) => {
        const { repair, cause, service, name, detail, fields, argument } = change;
        const mark = getChangeMark(change);
        return (
          <li key={[repair, cause, service, name, argument].join(' ')}>
            <span className="status-badge" data-tone={MARK_TONES[mark]}>
              {mark} {repair}
            </span>
            <b>{service || name}</b>
            {service && <span className="mono dimmed">{name}</span>}
            <span>
              <Message text={CAUSES[cause]} />
              {detail && ` (${detail})`}
            </span>
            {fields.length > 0 && (
              <dl className="whole-row diff">
                {fields.map(({ path, before, after }) => (
                  <div key={path}>
                    <dt>{path}</dt>
                    {before !== null && (
                      <dd data-tone="bad">
                        <del>- {before}</del>
                      </dd>
                    )}
                    {after !== null && (
                      <dd data-tone="good">
                        <ins>+ {after}</ins>
                      </dd>
                    )}
                  </div>
                ))}
              </dl>
            )}
          </li>
        );
      })}
    </ul>
  );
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
            <Stack gap="sm">
              {diff.error && (
                <Banner tone="warn" title="Cannot compare the mounted files">
                  {diff.error}
                </Banner>
              )}
              {diff.files.map((file) => (
                <FileLines key={file.path} file={file} />
              ))}
              {diff.omittedFiles > 0 && (
                <Text size="sm" c="dimmed">
                  … and {plural(diff.omittedFiles, 'more file')}
                </Text>
              )}
            </Stack>
          </Panel>
        )
      }
    </QueryView>
  );
}

function FileLines({ file: { path, change, lines, omittedLines, withheld } }: { readonly file: FileDiff }) {
  return (
    <dl className="diff">
      <dt>
        {path}: {change}
      </dt>
      {withheld && <dd>The content is not shown ({withheld}).</dd>}
      {lines.map((line, index) => (
        // biome-ignore lint/suspicious/noArrayIndexKey: the lines have no identity but their position
        <dd key={index} data-tone={LINE_TONES[line.charAt(0)]}>
          {escapeLine(line)}
        </dd>
      ))}
      {omittedLines > 0 && <dd>… and {plural(omittedLines, 'more line')}</dd>}
    </dl>
  );
}

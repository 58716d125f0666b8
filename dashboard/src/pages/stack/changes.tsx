// The changes and hooks of a plan, for a deploy or a rollback.
import { Text } from '@mantine/core';
import { CircleCheck } from 'lucide-react';
import { CAUSES, type Change, type Situation, type StackDiff } from '../../../../src/core/diff/change.ts';
import { getChangeMark, SITUATIONS } from '../../../../src/core/plan/format.ts';
import { plural } from '../../../../src/core/plural.ts';
import type { HookPreview } from '../../../../src/operations/hooks/due-phases.ts';
import { Banner } from '../../components/banner.tsx';
import { Message } from '../../components/message.tsx';
import { Panel } from '../../components/page.tsx';
import { EmptyState } from '../../components/states.tsx';

const MARK_TONES: Readonly<Record<string, string>> = { '+': 'good', '-': 'bad', '!': 'bad', '~': 'warn' };

export function Changes({
  situation,
  changes,
  untouched,
  warnings,
}: Pick<StackDiff, 'changes' | 'untouched' | 'warnings'> & { readonly situation?: Situation }) {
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
        <Panel title={plural(changes.length, 'change') + (situation ? `: ${SITUATIONS[situation]}` : '')}>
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

export function ChangeList({ changes }: { readonly changes: readonly Change[] }) {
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

export function DueHooks({ hooks }: { readonly hooks: readonly HookPreview[] }) {
  if (hooks.length === 0) return null;
  return (
    <Panel title="Hooks that would run">
      <dl className="field-list">
        {hooks.map(({ phase, actions }) => (
          <div key={phase}>
            <dt className="mono">{phase}</dt>
            <dd>{actions.join('\n')}</dd>
          </div>
        ))}
      </dl>
    </Panel>
  );
}

// The changes of containers, fields and files, and the hooks of a plan.
import { Stack, Text } from '@mantine/core';
import { Equal } from 'lucide-react';
import {
  CAUSES,
  type Change,
  type FieldChange,
  type Situation,
  type StackDiff,
} from '../../../../src/core/diff/change.ts';
import type { FileDiff, MountedFilesDiff } from '../../../../src/core/diff/file-diff.ts';
import { getChangeMark, SITUATIONS } from '../../../../src/core/plan/format.ts';
import { plural } from '../../../../src/core/plural.ts';
import type { HookPreview } from '../../../../src/operations/hooks/due-phases.ts';
import { Banner } from '../../components/banner.tsx';
import { Message } from '../../components/message.tsx';
import { Panel } from '../../components/page.tsx';
import { EmptyState } from '../../components/states.tsx';
import { escapeLine } from './log-text.ts';

const LINE_TONES: Readonly<Record<string, string>> = { '+': 'good', '-': 'bad', '@': 'busy' };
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
        <EmptyState icon={Equal} title="No container needs to change" />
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
            <FieldChanges fields={fields} />
          </li>
        );
      })}
    </ul>
  );
}

export function FieldChanges({ fields }: { readonly fields: readonly FieldChange[] }) {
  if (fields.length === 0) return null;
  return (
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
  );
}

export function FileChanges({ diff }: { readonly diff: MountedFilesDiff }) {
  return (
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

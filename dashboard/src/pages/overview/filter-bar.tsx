// The overview's search field and filters.
import { Button, Kbd, NativeSelect, Text, TextInput } from '@mantine/core';
import { Search } from 'lucide-react';
import { plural } from '../../../../src/core/plural.ts';
import { type Appearance, HEALTH, SYNC } from '../../status/stack-status.ts';
import { type Filter, NO_FILTER } from './filter.ts';

interface Props {
  readonly filter: Filter;
  readonly nodes: readonly string[];
  readonly matches: number;
  readonly onChange: (changes: Partial<Filter>) => void;
}

const listOptions = (values: Readonly<Record<string, Appearance>>) =>
  Object.entries(values).map(([value, { label }]) => ({ value, label }));

export function FilterBar({ filter, nodes, matches, onChange }: Props) {
  const nodeNames = [...new Set([...nodes, filter.node])].filter(Boolean).sort();
  const selects = [
    { name: 'health', label: 'Health', any: 'Any health', options: listOptions(HEALTH) },
    { name: 'sync', label: 'Sync', any: 'Any sync', options: listOptions(SYNC) },
    { name: 'node', label: 'Node', any: 'All nodes', options: nodeNames.map((value) => ({ value, label: value })) },
  ] as const;
  return (
    <search className="filter-bar">
      <TextInput
        type="search"
        className="filter-search"
        aria-label="Search stacks"
        aria-keyshortcuts="/"
        placeholder="Search by name, problem or commit"
        autoComplete="off"
        spellCheck={false}
        leftSection={<Search size={16} />}
        rightSection={filter.q === '' && <Kbd size="xs">/</Kbd>}
        rightSectionPointerEvents="none"
        value={filter.q}
        onChange={(event) => onChange({ q: event.currentTarget.value })}
      />
      {selects.map(({ name, label, any, options }) => (
        <NativeSelect
          key={name}
          className="filter-select"
          aria-label={label}
          data={[{ value: '', label: any }, ...options]}
          value={filter[name]}
          onChange={(event) => onChange({ [name]: event.currentTarget.value })}
        />
      ))}
      {Object.values(filter).some(Boolean) && (
        <div className="filter-result">
          <Text size="sm" c="dimmed" role="status">
            {plural(matches, 'stack')}
          </Text>
          <Button variant="default" onClick={() => onChange(NO_FILTER)}>
            Clear filters
          </Button>
        </div>
      )}
    </search>
  );
}

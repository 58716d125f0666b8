// Lists the extended attributes of a snapshot that the restored files lack. restic's own errors do not tell, because it
// is silent about an attribute that the file system does not support. Sizes stand for the values, so that no content
// has to be read again.
import { StringDecoder } from 'node:string_decoder';
import { normalizeEntryName } from '../../../core/archive/tar-listing.ts';
import { Fault } from '../../../core/fault.ts';
import { asList, asMap } from '../../../core/json.ts';
import { type StoredTree, TREE_ROOT } from '../../../ports/trees.ts';
import { type Attribute, AttributeLosses, ExpectedAttributes } from '../../payload/attribute-comparison.ts';
import { unquoteName } from './quoted-name.ts';
import type { ResticHelper } from './restic-helper.ts';
import { type SnapshotNode, walkSnapshot } from './walk-snapshot.ts';

/** tar reads no content when it writes to /dev/null. It lists the root a second time, which marks the end. */
const LIST_COMMAND = [
  ...['tar', '--create', '-vvv', '--file=/dev/null', `--directory=${TREE_ROOT}`, '--format=posix', '--sort=name'],
  ...['--numeric-owner', '--xattrs', '--xattrs-include=*', '--quoting-style=c', '.', '--no-recursion', '.'],
];
const ENTRY_LINE = /^(\S)\S+ +\d+\/\d+ [^"]*"((?:[^"\\]|\\.)*)"/;
const ATTRIBUTE_LINE = /^ {2}x: (\d+) (.*)$/s;
const MAX_LINE_LENGTH = 512 * 1024;
/** Docker may cut the output of a command short, as `scanPlace` explains. */
const MAX_LISTINGS = 3;

export async function readSnapshotAttributes(tree: StoredTree, signal: AbortSignal): Promise<ExpectedAttributes> {
  const expected = new ExpectedAttributes();
  const add = ({ path, node }: SnapshotNode): void => {
    const attributes = asList(node['extended_attributes'])
      .map(asMap)
      // tar prints a name as it is, so only its first line can be compared.
      .map(
        ({ name, value }): Attribute => [
          String(name).split('\n')[0]!,
          `${Buffer.byteLength(`${value ?? ''}`, 'base64')}`,
        ],
      );
    expected.add({ path: path.slice(TREE_ROOT.length + 1) || '.', attributes });
  };
  for await (const entries of walkSnapshot(tree, signal)) entries.forEach(add);
  return expected;
}

export async function listLostAttributes(
  helper: ResticHelper,
  expected: ExpectedAttributes,
  signal: AbortSignal,
): Promise<readonly string[]> {
  if (expected.isEmpty) return [];
  for (let count = 0; count < MAX_LISTINGS; count++) {
    const losses = new AttributeLosses(expected);
    if (await listAttributes(helper, losses, signal)) return losses.describe();
  }
  throw new Fault('PAYLOAD_FAILED', `the list of the files in ${helper.displayName} is incomplete`);
}

/** Returns whether the list was complete. */
async function listAttributes(helper: ResticHelper, losses: AttributeLosses, signal: AbortSignal): Promise<boolean> {
  const decoder = new StringDecoder();
  let current: { readonly path: string; readonly attributes: Attribute[] } | null = null;
  let [rest, rootCount] = ['', 0];

  function addLine(line: string): void {
    const [, size, name] = ATTRIBUTE_LINE.exec(line) ?? [];
    if (size !== undefined) current?.attributes.push([name!, size]);
    const [, type, quoted] = ENTRY_LINE.exec(line) ?? [];
    if (quoted === undefined) return;
    if (current) losses.add(current);
    const path = normalizeEntryName(unquoteName(quoted));
    if (path === '.') rootCount++;
    // tar lists the attributes of a hard link under its first name.
    current = type === 'h' ? null : { path, attributes: [] };
  }

  await helper.read(LIST_COMMAND, { signal }, (chunk) => {
    const lines = (rest + decoder.write(chunk)).split('\n');
    rest = lines.pop()!.slice(0, MAX_LINE_LENGTH);
    for (const line of lines) addLine(line);
  });
  return rootCount >= 2;
}

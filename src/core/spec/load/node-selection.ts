// Chooses the nodes that a stack runs on: its own `node` or `nodes`, else the node that fleet.yaml assigns to its
// folder, else the fleet's default.
import { LOCAL_NODE } from '../../state/placement.ts';
import type { Diagnostic, Place } from '../diagnostic.ts';
import { matchGlob, matchGlobs } from '../glob.ts';
import type { Fleet } from '../kinds/fleet.ts';
import { basename, dirname } from '../repository-path.ts';
import { didYouMean, formatNameList } from '../suggest.ts';
import type { Path } from '../yaml.ts';
import type { Document, LoadContext } from './context.ts';
import { wholeFile } from './diagnostics.ts';
import { STACK_NAME } from './file-names.ts';

export interface NodeSelection {
  readonly node: string;
  /**
   * `guessed` if an error in the stack's file or in fleet.yaml leaves the node uncertain, and `unconfigured` if
   * windlass.yaml does not list the node. In both cases the stack is broken.
   */
  readonly nodeStatus: 'certain' | 'guessed' | 'unconfigured';
  readonly diagnostics: readonly Diagnostic[];
}

interface NodeFields {
  readonly node?: unknown;
  readonly nodes?: unknown;
}

export interface NodeFolder {
  readonly folder: string;
  readonly node: string;
  /** The entry of fleet.yaml that maps the folder. */
  readonly path: Path;
}

/** Returns one selection for each node that the stack runs on, in the order in which the stack is deployed to them. */
export function selectNodes(ctx: LoadContext, document: Document<'Stack'> | null, folder: string): NodeSelection[] {
  const { fleet } = ctx;
  const isReadable = !document || document.value !== null;
  const select = (node: string, locate: () => Place, isCertain: boolean): NodeSelection => {
    if (!isCertain) return { node, nodeStatus: 'guessed', diagnostics: [] };
    const configured = ctx.input.nodes;
    if (node === LOCAL_NODE || !configured || configured.includes(node))
      return { node, nodeStatus: 'certain', diagnostics: [] };
    return { node, nodeStatus: 'unconfigured', diagnostics: [nodeUnknown(node, configured, locate())] };
  };

  if (document) {
    const conflict = document.value ? checkNodeFields(document.value, document, []) : [];
    const own = listNamedNodes((document.raw ?? guessNodeFields(document.text ?? '')) as NodeFields).map(
      ({ node, path }) => select(node, () => document.place(path), isReadable && conflict.length === 0),
    );
    if (own.length > 0)
      return own.map((selection) => ({ ...selection, diagnostics: [...selection.diagnostics, ...conflict] }));
  }
  if (!fleet?.value) return [select(LOCAL_NODE, () => wholeFile(''), isReadable && !fleet)];

  const mapped = findNodeFolder(fleet.value, folder);
  if (mapped && !STACK_NAME.test(mapped.node))
    return [{ node: 'unknown', nodeStatus: 'guessed', diagnostics: [folderInvalid(mapped, fleet.place(mapped.path))] }];
  const defaults = listNamedNodes(fleet.value.defaults ?? {}).map(({ node, path }) => ({
    node,
    path: ['defaults', ...path],
  }));
  const inherited = mapped ? [mapped] : defaults.length > 0 ? defaults : [{ node: LOCAL_NODE, path: [] }];
  return inherited.map(({ node, path }) => select(node, () => fleet.place(path), isReadable));
}

/**
 * Finds the innermost folder at or above `start` that fleet.yaml assigns to a node. A node's own `folders` win over
 * `nodeFolders`.
 */
export function findNodeFolder({ nodes = {}, nodeFolders = [] }: Fleet, start: string): NodeFolder | null {
  for (let folder = start; ; folder = dirname(folder)) {
    for (const [node, { folders = [] }] of Object.entries(nodes))
      if (matchGlobs(folders, folder)) return { folder, node, path: ['nodes', node, 'folders'] };
    if (folder === '') return null;
    if (matchGlobs(nodeFolders, folder)) return { folder, node: basename(folder), path: ['nodeFolders'] };
  }
}

/** Checks the node settings of fleet.yaml against each other and against the folders of the commit. */
export function checkFleetNodes({ tree, input }: LoadContext, fleet: Document<'Fleet'>): Diagnostic[] {
  const diagnostics = checkNodeFields(fleet.value?.defaults ?? {}, fleet, ['defaults']);
  const owners = new Map<string, string>();
  for (const [node, { folders = [] }] of Object.entries(fleet.value?.nodes ?? {})) {
    if (input.nodes && node !== LOCAL_NODE && !input.nodes.includes(node))
      diagnostics.push({ ...nodeUnknown(node, input.nodes, fleet.place(['nodes', node], 'key')), severity: 'warning' });
    const matched = folders.length === 0 ? [] : [...tree.folders()].filter((folder) => matchGlobs(folders, folder));
    for (const [index, glob] of folders.entries())
      if (!glob.startsWith('!') && !matched.some((folder) => matchGlob(glob, folder)))
        diagnostics.push({
          severity: 'warning',
          code: 'REFERENCE_MISSING',
          summary: `${JSON.stringify(glob)} of the node \`${node}\` matches no folder`,
          help: 'correct the path, or remove the entry',
          place: fleet.place(['nodes', node, 'folders', index]),
        });
    const shared = matched.find((folder) => owners.has(folder));
    if (shared !== undefined)
      diagnostics.push({
        severity: 'error',
        code: 'SPEC_INVALID',
        summary: `the folder ${shared || '.'} belongs to both \`${owners.get(shared)}\` and \`${node}\``,
        help: 'list it under one node; to run a stack on several, set `nodes` in its stack.yaml',
        place: fleet.place(['nodes', node, 'folders']),
      });
    for (const folder of matched) owners.set(folder, node);
  }
  return diagnostics;
}

/** Lists the names in `node` or `nodes`. The document may be invalid, so values that are not node names are ignored. */
function listNamedNodes({ node, nodes }: NodeFields): { node: string; path: Path }[] {
  const written = Array.isArray(nodes)
    ? nodes.map((name: unknown, index) => ({ name, path: ['nodes', index] }))
    : [{ name: node ?? nodes, path: ['node'] }];
  return written.flatMap(({ name, path }, index) =>
    typeof name === 'string' && STACK_NAME.test(name) && written.findIndex((other) => other.name === name) === index
      ? [{ node: name, path }]
      : [],
  );
}

/**
 * Finds the node in the text of a stack's file that does not parse. Otherwise a syntax error could make a stack of
 * another node look like a duplicate of a local stack with the same name.
 */
const guessNodeFields = (text: string): NodeFields => ({
  node: /(?:^|[{,] *)nodes?: *\[? *["']?([a-z0-9][a-z0-9_-]*)/m.exec(text)?.[1],
});

function checkNodeFields(fields: NodeFields, document: Pick<Document<'Stack'>, 'place'>, path: Path): Diagnostic[] {
  if (fields.node === undefined || fields.nodes === undefined) return [];
  return [
    {
      severity: 'error',
      code: 'SPEC_INVALID',
      summary: '`nodes` cannot be combined with `node`',
      help: 'remove one of them',
      place: document.place([...path, 'nodes'], 'key'),
    },
  ];
}

const nodeUnknown = (node: string, configured: readonly string[], place: Place): Diagnostic => ({
  severity: 'error',
  code: 'NODE_UNKNOWN',
  summary: `the node \`${node}\` is not configured`,
  detail: `expected one of ${formatNameList([...configured].sort())}`,
  help: didYouMean(node, configured).help ?? `add \`${node}\` under \`nodes\` in windlass.yaml`,
  place,
});

const folderInvalid = ({ folder, node }: NodeFolder, place: Place): Diagnostic => ({
  severity: 'error',
  code: 'NAME_INVALID',
  summary: `\`nodeFolders\` matches ${folder}, but ${JSON.stringify(node)} is not a valid node name`,
  detail: 'expected lower-case letters, digits, `-` and `_`',
  help: 'rename the folder, or list it under `nodes.NAME.folders` in fleet.yaml',
  place,
});

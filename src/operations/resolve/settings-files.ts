// Reads the settings files that a project's services mount or are built from, in which their host names may stand.
import { type ComposeProject, listMounts, listServiceFiles } from '../../core/compose/project.ts';
import { ignoreFault } from '../../core/fault.ts';
import { pathWithin } from '../stack-paths.ts';
import type { Resolution } from './resolution.ts';

const MAX_FILES = 12;
const MAX_BYTES = 128 * 1024;
const PROXY_FILE = /caddy[^/]*$|\.(?:conf|cfg|template)$|\/sites-\w+\//i;
const OTHER_FILE = /\.(?:ya?ml|toml|ini)$|(?:settings|config)[^/]*$/i;

/** Returns the texts by service, without those that cannot be read. `tree` is the repository's root in `project`. */
export async function readSettingsFiles(
  resolution: Resolution,
  project: ComposeProject,
  tree: string,
): Promise<ReadonlyMap<string, readonly string[]>> {
  const { deps, tracked } = resolution;
  const listFiles = (source: string) => {
    const path = pathWithin(tree, source);
    return path === null ? [] : tracked.list(path).map((file) => ({ ...file, isNamed: file.path === path }));
  };
  const texts = new Map<string, readonly string[]>();
  for (const [name, { build }] of Object.entries(project.services)) {
    const configs = listServiceFiles(project, name).flatMap(({ kind, definition }) =>
      kind === 'config' ? definition : [],
    );
    const sources = [...listMounts(project, name).map(({ source }) => source), ...configs.map(({ file = '' }) => file)];
    const mounted = sources.flatMap(listFiles);
    const files = [
      ...[...mounted, ...listFiles(build?.context ?? '')].filter(({ path }) => PROXY_FILE.test(path)),
      ...mounted.filter(({ path, isNamed }) => isNamed || OTHER_FILE.test(path)),
    ];
    const own = configs.flatMap(({ content }) => content?.slice(0, MAX_BYTES) ?? []);
    for (const oid of [...new Set(files.map(({ oid }) => oid))].slice(0, MAX_FILES)) {
      const bytes = await deps.source.blob(oid, MAX_BYTES).catch(ignoreFault);
      if (bytes) own.push(new TextDecoder().decode(bytes.subarray(0, MAX_BYTES)));
    }
    texts.set(name, own);
  }
  return texts;
}

// A fleet is loaded without contacting any node, so an overlay on a node cannot choose a stack's name or Compose files.
// Where Compose would let it, the stack is stopped until git states the same choice.
import { join, relative } from 'node:path';
import { readEnvFile, splitEnvList } from '../../core/render/interpolation.ts';
import { OVERRIDE_FILES } from '../../core/spec/load/file-names.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import type { Resolution } from '../resolve/resolution.ts';

/**
 * Blocks the stack if its node's overlay would choose another project name or other Compose files than git does. Call
 * this after the env files have been read into `resolution.staged`.
 */
export async function checkNodeChoices(resolution: Resolution): Promise<void> {
  const { stack, deps, tracked, snapshot } = resolution;
  const { layout, defaultedSettings, vars } = stack;
  const { overlay } = deps.hostFiles;
  if (!defaultedSettings || layout.kind !== 'compose' || overlay === null) return;
  if (snapshot.origin === 'archive') return;
  const block = (cause: string, setting: string): void =>
    resolution.block({
      code: 'NODE_OVERLAY_SETTING',
      summary: `the overlay on node ${stack.node} ${cause}, but only git can choose a stack's name and files`,
      help: `write \`${setting}\` into the stack.yaml of ${stack.name}`,
    });
  const values: Record<string, string> = {};
  for (const path of layout.envFiles ?? [join(layout.directory, '.env')])
    if (!tracked.get(path)) Object.assign(values, readEnvFile(new TextDecoder().decode(resolution.staged.get(path))));
  const read = (name: string): string => (Object.hasOwn(vars, name) ? '' : (values[name] ?? ''));

  const name = read('COMPOSE_PROJECT_NAME');
  if (defaultedSettings.includes('name') && name !== '' && name !== getProjectName(stack.name))
    block('sets COMPOSE_PROJECT_NAME', `name: ${name}`);

  if (!defaultedSettings.includes('files')) return;
  const used = layout.files.map((path) => relative(`/${layout.directory}`, `/${path}`));
  const listed = splitEnvList(read('COMPOSE_FILE'), read('COMPOSE_PATH_SEPARATOR') || ':').map((path) => join(path));
  if (listed.length > 0) {
    if (listed.join() !== used.join()) block('sets COMPOSE_FILE', `files: [${listed.join(', ')}]`);
    return;
  }
  if (stack.runtime === 'swarm' || used.length > 1 || Object.hasOwn(vars, 'COMPOSE_FILE')) return;
  const paths = OVERRIDE_FILES.map((file) => join(layout.directory, file));
  const found = await Promise.all(paths.map((path) => !tracked.get(path) && resolution.statHost(join(overlay, path))));
  const override = OVERRIDE_FILES[found.findIndex(Boolean)];
  if (override !== undefined) block(`has ${override}`, `files: [${[...used, override].join(', ')}]`);
}

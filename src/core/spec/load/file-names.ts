// The default names of files and projects.
import { formatStackId } from '../../state/stack-id.ts';
import { join } from '../repository-path.ts';
import type { Tree } from './tree.ts';

/** The default file names, in Compose's order of preference. */
export const COMPOSE_FILES = ['compose.yaml', 'compose.yml', 'docker-compose.yml', 'docker-compose.yaml'] as const;
export const OVERRIDE_FILES = [
  'compose.override.yml',
  'compose.override.yaml',
  'docker-compose.override.yml',
  'docker-compose.override.yaml',
] as const;

export const STACK_NAME = /^[a-z0-9][a-z0-9_-]{0,62}$/;

/** Builds a stack ID from a name that may be invalid. An `@` in the name is replaced, so that it names no node. */
export const toStackId = (name: string, node: string): string => formatStackId(name.replaceAll('@', '?'), node);

export const findTracked = (tree: Tree, folder: string, names: readonly string[]): string[] =>
  names.map((name) => join(folder, name)).filter((path) => tree.entry(path));

export const findComposeFile = (tree: Tree, folder: string): string | null =>
  findTracked(tree, folder, COMPOSE_FILES)[0] ?? null;

export const findStackFile = (tree: Tree, folder: string): string | null =>
  findTracked(tree, folder, ['stack.yaml', 'stack.yml'])[0] ?? null;

/** The YAML paths in a text that cannot be parsed. */
export const guessYamlPaths = (text: string): string[] =>
  text.split(/[^\w./-]+/).filter((word) => /\.ya?ml$/.test(word));

/** Derives a project name from a folder name, as Compose does. */
export const normaliseName = (text: string): string =>
  text
    .toLowerCase()
    .replace(/[^a-z0-9_-]/g, '')
    .replace(/^[_-]+/, '');
